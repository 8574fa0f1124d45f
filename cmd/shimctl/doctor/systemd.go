package doctor

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/process/service"
)

const systemdCheck = "systemd"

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

const ourUnit = "kineshim.service"

// unit has the properties of a unit.
type unit map[string]string

func (u unit) installed() bool { return u["LoadState"] == "loaded" }

// running also reports units that are being started or stopped.
func (u unit) running() bool { return u["MainPID"] != "" && u["MainPID"] != "0" }

// disabled reports whether the unit is known not to start at boot. A static or generated one may.
func (u unit) disabled() bool {
	return u["UnitFileState"] == "disabled" || u["UnitFileState"] == "enabled-runtime"
}

// capabilities returns those of the unit's process: the bounding set for root, and the ambient ones
// for other users.
func (u unit) capabilities() []string {
	list := u["AmbientCapabilities"]
	if u["User"] == "" || u["User"] == "root" {
		list = u["CapabilityBoundingSet"]
	}
	return strings.Fields(strings.ToLower(list))
}

// has reports whether the unit has the capability, which must be in lower case.
func (u unit) has(capability string) bool { return slices.Contains(u.capabilities(), capability) }

// serviceUser is the user that the service runs as, if known.
type serviceUser struct {
	User
	known bool
}

// findServiceUser returns the unit's user or, without a unit, the owner of the data directory.
func findServiceUser(u unit, dataDir string, files Files, users Users) serviceUser {
	if u.installed() {
		name := u["User"]
		if name == "" {
			name = "root"
		}
		if found, err := users.ByName(name); err == nil {
			found.ReadsAll = u.has("cap_dac_read_search")
			return serviceUser{found, true}
		}
		return serviceUser{}
	}
	s, err := files.Stat(dataDir)
	if err != nil {
		return serviceUser{}
	}
	found, err := users.ByID(s.UID)
	return serviceUser{found, err == nil}
}

// checkSystemd checks kineshim's unit, and the order of Kubernetes's units. unitErr is why the
// units aren't known.
func (n *node) checkSystemd(kubernetes map[string]unit, unitErr error) []Finding {
	f := findings{check: systemdCheck}
	if unitErr != nil {
		f.unsure("let this machine's service manager start kineshim, and restart it whenever it stops",
			"can't check kineshim's unit: %v", unitErr)
		return f.all
	}
	u := n.unit
	switch {
	case !u.installed():
		f.warn("install the package, or: install -m 0644 deploy/systemd/kineshim.* /etc/systemd/system/ && "+
			"systemctl daemon-reload && systemctl enable kineshim",
			"there is no unit %s (%s): kineshim doesn't start at boot", ourUnit, orNothing(u["LoadState"]))
		return f.all
	case u["UnitFileState"] != "enabled":
		f.warn("systemctl enable kineshim", "%s is %s: kineshim doesn't start at boot", ourUnit,
			orNothing(u["UnitFileState"]))
		if u.disabled() {
			f.violates(health.UnitDisabled)
		}
	case u["ActiveState"] == "failed" || u["SubState"] == "auto-restart":
		f.fail("journalctl -u kineshim -n 50", "%s keeps failing (%s, %s, result %s)", ourUnit,
			u["ActiveState"], u["SubState"], orNothing(u["Result"]))
	default:
		f.ok("%s is enabled: kineshim starts at boot; now it is %s (%s)", ourUnit, orNothing(u["ActiveState"]),
			orNothing(u["SubState"]))
	}
	if u["NeedDaemonReload"] == "yes" {
		f.warn("systemctl daemon-reload", "%s has changed since systemd read it: %s", ourUnit, u["FragmentPath"])
	}
	for _, dir := range n.writtenDirs() {
		if !service.NewSandbox(u).MayWrite(dir) {
			f.fail(service.AllowWriteCommand(ourUnit, dir),
				"the unit does not let kineshim write to %s (ProtectSystem=, ProtectHome=)", dir)
		}
	}
	n.checkPrivilegedPorts(&f)
	for _, name := range service.KubernetesUnits {
		checkOrder(&f, name, kubernetes[name])
		if u := kubernetes[name]; u.running() && u.disabled() {
			f.warn("systemctl enable "+name, "%s is running, but doesn't start at boot", name)
			f.violates(health.UnitDisabled)
		}
	}
	return f.all
}

// writtenDirs returns the directories that the service must be able to write to: the data
// directory, the target of pgdata if that is a link to another disk, and those of the sockets.
func (n *node) writtenDirs() []string {
	dirs := []string{n.cfg.DataDir}
	if to, err := filepath.EvalSymlinks(filepath.Join(n.cfg.DataDir, "pgdata")); err == nil {
		if home, err := filepath.EvalSymlinks(n.cfg.DataDir); err == nil && !strings.HasPrefix(to, home+"/") {
			dirs = append(dirs, to)
		}
	}
	for _, dir := range []string{filepath.Dir(n.cfg.ControlSocket), n.cfg.Postgres.SocketDir} {
		if dir != n.cfg.DataDir && !strings.HasPrefix(dir, n.cfg.DataDir+"/") {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

func checkOrder(f *findings, name string, u unit) {
	if !u.installed() {
		return
	}
	if slices.Contains(strings.Fields(u["After"]), ourUnit) {
		f.ok("%s starts after kineshim", name)
		return
	}
	f.warn("systemctl edit "+strings.TrimSuffix(name, ".service")+", and add: [Unit] and below it After=kineshim.service",
		"%s doesn't start after kineshim, so it fails and restarts until its datastore is ready", name)
}

// checkPrivilegedPorts checks ports below 1024, for which the service needs a capability. Root has
// it unless the bounding set lacks it.
func (n *node) checkPrivilegedPorts(f *findings) {
	const capability, first = "cap_net_bind_service", 1024
	if n.unit.has(capability) {
		return
	}
	for _, l := range n.listeners() {
		if l.port() < first && l.port() > 0 {
			f.fail("systemctl edit kineshim, and add: [Service] and below it AmbientCapabilities=CAP_NET_BIND_SERVICE and "+
				"CapabilityBoundingSet=CAP_NET_BIND_SERVICE",
				"%s: the service's user is not allowed to listen on %s: the port is below %d", l.Key, l.Address, first)
		}
	}
}

func orNothing(s string) string {
	if s == "" {
		return "unknown"
	}
	return s
}

// systemdRuns returns an error if systemd didn't start this machine; see sd_booted(3).
func systemdRuns(stat func(string) (fs.FileInfo, error)) error {
	if _, err := stat("/run/systemd/system"); err != nil {
		return fmt.Errorf("%w: there is no /run/systemd/system", ErrNoSystemd)
	}
	return nil
}
