package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"kineshim/cmd/shimctl/doctor/finding"
	"kineshim/cmd/shimctl/doctor/probe"
	"kineshim/restarts"
)

const rebootsCheck = "reboots"

// disableAptReboots writes a file that apt reads after the numbered ones.
const disableAptReboots = `echo 'Unattended-Upgrade::Automatic-Reboot "false";' | ` +
	"sudo tee /etc/apt/apt.conf.d/zz-no-reboot"

// checkReboots warns if both the update window and unattended-upgrades may reboot this server.
func checkReboots(ctx context.Context, root string) []finding.Finding {
	if _, err := os.Stat(filepath.Join(root, restarts.AllowRebootFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	f := finding.Group{Check: rebootsCheck}
	reboots, err := probe.UnattendedUpgradesReboot(ctx)
	switch {
	case err != nil:
		f.Unsure("apt-config dump shows the error", "can't check whether unattended-upgrades reboots: %v", err)
	case reboots:
		f.Warn(disableAptReboots+"\nif /etc/apt/apt.conf has that option, remove it there",
			"unattended-upgrades reboots this server, and %s lets the update window do so too. "+
				"unattended-upgrades doesn't wait for the other server, so both could be down at once",
			restarts.AllowRebootFile)
	default:
		f.OK("unattended-upgrades doesn't reboot this server")
	}
	return f.All
}
