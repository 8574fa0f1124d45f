package doctor

import (
	"context"
	"os"
	"path/filepath"

	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/restarts"
)

const rebootsCheck = "reboots"

// disableAptReboots writes a file that apt reads after the numbered ones.
const disableAptReboots = `echo 'Unattended-Upgrade::Automatic-Reboot "false";' | ` +
	"sudo tee /etc/apt/apt.conf.d/zz-no-reboot"

const disableDnfReboots = `sudo sed -i 's/^\s*reboot\s*=.*/reboot = never/' ` + probe.DnfAutomaticFile

const rebootInTurn = "\nto reboot one server at a time: sudo shimctl maintenance restart --reboot"

// checkReboots warns about other programs that reboot this server.
func checkReboots(ctx context.Context, root string) health.Report {
	f := finding.Group{Check: rebootsCheck}
	warn := func(program, remedy string) {
		f.Warn(healthcode.RebootsUncoordinated, remedy+rebootInTurn,
			"%s reboots this server without waiting until failover is armed, so both could be down at once", program)
	}

	reboots, err := probe.UnattendedUpgradesReboot(ctx, root)
	switch {
	case err != nil:
		f.Unsure("apt-config dump shows the error", "can't check whether unattended-upgrades reboots: %v", err)
	case reboots:
		warn("unattended-upgrades", disableAptReboots+"\nif /etc/apt/apt.conf has that option, remove it there")
	}

	reboots, err = probe.DnfAutomaticReboots(root)
	switch {
	case err != nil:
		f.Unsure("sudo shimctl doctor", "can't check whether dnf-automatic reboots: %v", err)
	case reboots:
		warn("dnf-automatic", disableDnfReboots)
	}

	if probe.KuredRuns(root) {
		warn("kured", "uninstall kured, or limit its DaemonSet to the agents")
	}

	_, err = os.Stat(filepath.Join(root, restarts.AllowRebootFile))
	if windowMayReboot := err == nil; windowMayReboot && len(f.All) == 0 {
		f.OK("unattended-upgrades, dnf-automatic and kured don't reboot this server")
	}
	return f.All
}
