package probe

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"kineshim/internal/process/service"
)

// ErrNoSystemd means that systemd isn't this machine's init system.
var ErrNoSystemd = errors.New("systemd isn't running here")

// Systemd returns information about units.
type Systemd interface {
	// Show returns the unit's properties, with the names from `systemctl show`. It returns
	// ErrNoSystemd if systemd isn't running.
	Show(ctx context.Context, unit string) (map[string]string, error)
}

// unitProperties are the properties that the checks need.
var unitProperties = append([]string{
	"LoadState", "UnitFileState", "ActiveState", "SubState", "Result", "MainPID",
	"AmbientCapabilities", "CapabilityBoundingSet", "NeedDaemonReload", "After", "FragmentPath", "ExecStart",
}, service.SandboxProperties...)

// Unit has the properties of a unit.
type Unit map[string]string

// Installed reports whether systemd has loaded the unit.
func (u Unit) Installed() bool { return u["LoadState"] == "loaded" }

// Running also reports units that are being started or stopped.
func (u Unit) Running() bool { return u["MainPID"] != "" && u["MainPID"] != "0" }

// Disabled reports whether the unit is known not to start at boot. A static or generated one may.
func (u Unit) Disabled() bool {
	return u["UnitFileState"] == "disabled" || u["UnitFileState"] == "enabled-runtime"
}

// Capabilities returns those of the unit's process: the bounding set for root, and the ambient ones
// for other users.
func (u Unit) Capabilities() []string {
	list := u["AmbientCapabilities"]
	if u["User"] == "" || u["User"] == "root" {
		list = u["CapabilityBoundingSet"]
	}
	return strings.Fields(strings.ToLower(list))
}

// Has reports whether the unit has the capability, which must be in lower case.
func (u Unit) Has(capability string) bool { return slices.Contains(u.Capabilities(), capability) }

// Systemctl uses systemd's command, which needs no privileges.
type Systemctl struct{}

func (Systemctl) Show(ctx context.Context, name string) (map[string]string, error) {
	if err := systemdRuns(os.Stat); err != nil {
		return nil, err
	}
	return service.ShowUnit(ctx, name, unitProperties...)
}

// systemdRuns returns an error if systemd didn't start this machine; see sd_booted(3).
func systemdRuns(stat func(string) (fs.FileInfo, error)) error {
	if _, err := stat("/run/systemd/system"); err != nil {
		return fmt.Errorf("%w: there is no /run/systemd/system", ErrNoSystemd)
	}
	return nil
}
