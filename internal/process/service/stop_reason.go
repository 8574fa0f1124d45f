package service

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"time"
)

// listJobsTimeout limits how long the question delays a stop.
const listJobsTimeout = time.Second

// WhyStopping returns why the unit is being stopped on the named node, according to systemd's
// queued jobs. Without systemd, or without its answer, it only says that it was stopped.
func WhyStopping(ctx context.Context, node, unit string) string {
	var jobs []byte
	if os.Getenv("INVOCATION_ID") != "" { // systemd sets it for services
		ctx, cancel := context.WithTimeout(ctx, listJobsTimeout)
		defer cancel()
		jobs, _ = exec.CommandContext(ctx, "systemctl", "list-jobs", "--no-legend", "--full").Output()
	}
	return stopReason(string(jobs), node, unit)
}

// MachineIsStopping reports whether systemd is rebooting or shutting down the machine.
func MachineIsStopping(ctx context.Context) bool {
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output() // fails for all but "running"
	return strings.TrimSpace(string(state)) == "stopping"
}

// stopReason reads lines of the form "JOB UNIT TYPE STATE".
func stopReason(jobs, node, unit string) string {
	verb := "stopped"
	for line := range strings.Lines(jobs) {
		fields := strings.Fields(line)
		if len(fields) < 3 {
			continue
		}
		switch fields[1] + " " + fields[2] {
		case "reboot.target start", "kexec.target start", "soft-reboot.target start":
			return node + " was rebooted"
		case "poweroff.target start", "halt.target start":
			return node + " was shut down"
		case unit + " restart":
			verb = "restarted"
		}
	}
	return strings.TrimSuffix(unit, ".service") + " on " + node + " was " + verb
}
