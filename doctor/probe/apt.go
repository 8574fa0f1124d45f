package probe

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// UnattendedUpgradesReboot reports whether apt's daily job runs unattended-upgrades, and lets it reboot.
func UnattendedUpgradesReboot(ctx context.Context, root string) (bool, error) {
	// A removed package leaves its configuration behind.
	if _, err := os.Stat(filepath.Join(root, "usr/bin/unattended-upgrade")); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}

	// apt-config prints NAME='value' for each key that is set. /b normalizes apt's many spellings of a boolean.
	out, err := exec.CommandContext(ctx, "apt-config", "shell",
		"reboot", "Unattended-Upgrade::Automatic-Reboot/b",
		"enable", "APT::Periodic::Enable",
		"interval", "APT::Periodic::Unattended-Upgrade").Output()
	if err != nil {
		return false, fmt.Errorf("apt-config: %w", err)
	}

	values := map[string]string{"enable": "1", "interval": "0"} // the defaults of apt.systemd.daily
	for line := range strings.Lines(string(out)) {
		name, value, _ := strings.Cut(line, "=")
		values[name] = strings.Trim(value, "'\n")
	}
	return values["reboot"] == "true" && values["enable"] != "0" && values["interval"] != "0", nil
}
