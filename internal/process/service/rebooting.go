package service

import (
	"context"
	"os/exec"
	"strings"
)

// MachineIsRebooting reports whether the shutdown in progress is known to end in a reboot.
func MachineIsRebooting(ctx context.Context) bool {
	jobs, err := exec.CommandContext(ctx, "systemctl", "list-jobs", "--no-legend", "--full").Output()
	return err == nil && endsInReboot(string(jobs))
}

// endsInReboot reads lines of the form "JOB UNIT TYPE STATE".
func endsInReboot(jobs string) (reboots bool) {
	for line := range strings.Lines(jobs) {
		fields := strings.Fields(line)
		if len(fields) < 3 || fields[2] != "start" {
			continue
		}

		switch fields[1] {
		case "reboot.target", "kexec.target", "soft-reboot.target":
			reboots = true
		case "poweroff.target", "halt.target":
			return false
		}
	}
	return reboots
}
