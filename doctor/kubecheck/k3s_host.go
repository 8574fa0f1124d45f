package kubecheck

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
)

// CheckK3sHost finds what the k3s below Root lacks in the kernel, or would lose in an upgrade.
func (s Server) CheckK3sHost() health.Report {
	k, err := k3sconfig.Inspect(s.Root)
	if err != nil || k.Endpoint == "" { // CheckK3sData reports an error
		return nil
	}
	f := finding.Group{Check: DatastoreCheck}
	switch missing, err := lacksMemoryCgroup(s.Root); {
	case err != nil:
		f.Unsure("run this again", "can't check the memory cgroup: %v", err)
	case missing:
		f.Fail(healthcode.K3sCannotStart,
			"add cgroup_memory=1 cgroup_enable=memory to the kernel's command line, and reboot\n"+
				"on Raspberry Pi OS, that is the line in /boot/firmware/cmdline.txt",
			"the memory cgroup is disabled, so k3s can't start")
	}
	if flags := k.FileFlags.Differences(k.Flags()); len(flags) > 0 {
		f.Warn(healthcode.K3sMisconfigured,
			"move them from k3s.service to "+k3sconfig.DefaultFile+", and run: systemctl daemon-reload",
			"k3s's installer discards these options at the next upgrade, unless you pass them again: %s",
			strings.Join(flags, ", "))
	}
	return f.All
}

var memoryController = regexp.MustCompile(`(^|[ :,])memory([\s:,]|$)`)

// lacksMemoryCgroup reads the lists of controllers for cgroup v2 and v1. Either may be absent.
func lacksMemoryCgroup(root string) (missing bool, err error) {
	for _, list := range []string{"sys/fs/cgroup/cgroup.controllers", "proc/self/cgroup"} {
		text, err := os.ReadFile(filepath.Join(root, list))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil || memoryController.Match(text) {
			return false, err
		}
		missing = true
	}
	return missing, nil
}
