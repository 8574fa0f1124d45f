package probe

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// DnfAutomaticFile configures dnf-automatic, in dnf 4 and 5.
const DnfAutomaticFile = "/etc/dnf/automatic.conf"

// DnfAutomaticReboots reports whether a timer makes dnf-automatic install updates, and it may then reboot.
func DnfAutomaticReboots(root string) (bool, error) {
	enabled := func(timer string) bool {
		links, _ := fs.Glob(os.DirFS(root), "etc/systemd/system/*.wants/"+timer+".timer") // the pattern is valid
		return len(links) > 0
	}
	alwaysInstalls := enabled("dnf-automatic-install")
	if !alwaysInstalls && !enabled("dnf-automatic") && !enabled("dnf5-automatic") {
		return false, nil
	}

	text, err := os.ReadFile(filepath.Join(root, DnfAutomaticFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	options := iniSection(string(text), "[commands]")
	applies := slices.Contains([]string{"1", "yes", "true", "on"}, strings.ToLower(options["apply_updates"]))
	reboots := options["reboot"] == "when-changed" || options["reboot"] == "when-needed"
	return reboots && (alwaysInstalls || applies), nil
}

// iniSection returns the options below a heading. A commented-out option keeps the # in its name.
func iniSection(text, heading string) map[string]string {
	options := map[string]string{}
	inside := false
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "[") {
			inside = strings.HasPrefix(line, heading)
		}
		if name, value, found := strings.Cut(line, "="); found && inside {
			options[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
	return options
}

// KuredRuns reports whether this machine has a process of kured. The host sees those of its pods too.
func KuredRuns(root string) bool {
	files := os.DirFS(root)
	names, _ := fs.Glob(files, "proc/[0-9]*/comm") // the pattern is valid
	return slices.ContainsFunc(names, func(path string) bool {
		name, _ := fs.ReadFile(files, path) // the process may have exited
		return string(name) == "kured\n"
	})
}
