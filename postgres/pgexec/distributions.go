package pgexec

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// versionTimeout limits a program that only prints its version.
const versionTimeout = 5 * time.Second

// versionedDirs are the directories, below /usr, of packages that can be installed side by side.
var versionedDirs = []string{
	"lib/postgresql/%d/bin", // Debian and Ubuntu
	"pgsql-%d/bin",          // postgresql.org's rpms
	"lib/postgresql%d/bin",  // openSUSE
}

// installedBinDir returns where distributions put a version's programs; "" if it isn't installed.
func installedBinDir(major int) string { return binDirBelow("/usr", major) }

// InstalledProgram returns the path of a program in a version's package; "" if it isn't installed.
func InstalledProgram(major int, name string) string {
	dir := installedBinDir(major)
	if dir == "" {
		return ""
	}
	path, _ := exec.LookPath(filepath.Join(dir, name)) // the clients may be packaged separately
	return path
}

func binDirBelow(usr string, major int) string {
	for _, format := range versionedDirs {
		if dir := filepath.Join(usr, fmt.Sprintf(format, major)); hasPostgres(dir) == nil {
			return dir
		}
	}
	// Fedora and RHEL install one version in /usr/bin, without pg_config.
	dir := filepath.Join(usr, "bin")
	ctx, cancel := context.WithTimeout(context.Background(), versionTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, filepath.Join(dir, "postgres"), "--version").Output()
	if m := versionPattern.FindSubmatch(out); err == nil && m != nil && string(m[1]) == strconv.Itoa(major) {
		return dir
	}
	return ""
}

// InstallCommand returns the command that installs a major version on this machine, for remedies.
// 0 is any supported version.
func InstallCommand(major int) string {
	release, _ := os.ReadFile("/etc/os-release") // without it, Debian's command is a useful hint
	if major == 0 && defaultIsTooNew("/") {
		major = NewestMajor
	}
	return installCommand(string(release), major)
}

// laterMajors is how many versions after the newest supported one are looked for. There is one a year.
const laterMajors = 5

// defaultIsTooNew reports whether the package without a version in its name would install an
// unsupported PostgreSQL. Elsewhere, that package is the better advice: most distributions have only
// one version.
func defaultIsTooNew(root string) bool {
	// In postgresql.org's repository, it is always the latest release.
	if lists, _ := filepath.Glob(filepath.Join(root, "var/lib/apt/lists/*-pgdg_*")); len(lists) > 0 {
		return true
	}

	for major := NewestMajor + 1; major <= NewestMajor+laterMajors; major++ {
		if binDirBelow(filepath.Join(root, "usr"), major) != "" {
			return true
		}
	}
	return false
}

func installCommand(osRelease string, major int) string {
	var family []string
	var release int
	for line := range strings.Lines(osRelease) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		switch value = strings.Trim(value, `"'`); key {
		case "ID", "ID_LIKE":
			family = append(family, strings.Fields(value)...)
		case "VERSION_ID":
			first, _, _ := strings.Cut(value, ".")
			release, _ = strconv.Atoi(first)
		}
	}
	name := "postgresql"
	if major != 0 {
		name += strconv.Itoa(major)
	}
	rpms := fmt.Sprintf("install %s-server %[1]s-contrib", name) // contrib has pg_waldump
	redHat := slices.Contains(family, "fedora") || slices.Contains(family, "rhel")
	modular := redHat && (release == 8 || release == 9) // their default versions are too old
	switch {
	case slices.Contains(family, "suse"):
		return "zypper " + rpms
	case modular && major == 0:
		return "dnf module enable postgresql:16 && dnf " + rpms
	case modular:
		return "add postgresql.org's repository, then dnf " + rpms
	case redHat:
		return "dnf " + rpms
	case major == 0:
		return "apt-get install postgresql"
	}
	return fmt.Sprintf("apt-get install postgresql-%d", major)
}
