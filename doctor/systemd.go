package doctor

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/doctor/access"
	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/process/service"
)

const systemdCheck = "systemd"

const ourUnit = "kineshim.service"

// serviceUser is the user that the service runs as, if known.
type serviceUser struct {
	access.User
	known bool
}

// findServiceUser returns the unit's user or, without a unit, the owner of the data directory.
func findServiceUser(u probe.Unit, dataDir string, files access.Files, users access.Users) serviceUser {
	if u.Installed() {
		if found, err := users.ByName(cmp.Or(u["User"], "root")); err == nil {
			found.ReadsAll = u.Has("cap_dac_read_search")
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
func (n *node) checkSystemd(kubernetes map[string]probe.Unit, unitErr error) health.Report {
	f := finding.Group{Check: systemdCheck}
	if unitErr != nil {
		f.Unsure("let this machine's service manager start kineshim, and restart it whenever it stops",
			"can't check kineshim's unit: %v", unitErr)
		return f.All
	}

	const notAtBoot = "%s is %s: kineshim doesn't start at boot"
	u := n.unit
	switch {
	case !u.Installed():
		f.Warn(healthcode.UnitMisconfigured,
			"install the package, or: install -m 0644 deploy/systemd/kineshim.* /etc/systemd/system/ && "+
				"systemctl daemon-reload && systemctl enable kineshim",
			"there is no unit %s (%s): kineshim doesn't start at boot", ourUnit, orNothing(u["LoadState"]))
		return f.All
	case u.Disabled():
		f.Warn(healthcode.UnitDisabled, "systemctl enable kineshim", notAtBoot, ourUnit, u["UnitFileState"])
	case u["UnitFileState"] != "enabled": // such as a generated unit, which may start after all
		f.Warn(healthcode.UnitMisconfigured, "systemctl enable kineshim", notAtBoot, ourUnit, orNothing(u["UnitFileState"]))
	case u["ActiveState"] == "failed" || u["SubState"] == "auto-restart":
		f.Fail(healthcode.KineshimNotRunning, "journalctl -u kineshim -n 50",
			"%s keeps failing (%s, %s, result %s)", ourUnit, u["ActiveState"], u["SubState"], orNothing(u["Result"]))
	default:
		f.OK("%s is enabled: kineshim starts at boot; now it is %s (%s)", ourUnit, orNothing(u["ActiveState"]),
			orNothing(u["SubState"]))
	}
	if u["NeedDaemonReload"] == "yes" {
		f.Warn(healthcode.UnitMisconfigured, "systemctl daemon-reload",
			"%s has changed since systemd read it: %s", ourUnit, u["FragmentPath"])
	}
	for _, dir := range n.writtenDirs() {
		if !service.NewSandbox(u).MayWrite(dir) {
			f.Fail(healthcode.UnitMisconfigured, service.AllowWriteCommand(ourUnit, dir),
				"the unit does not let kineshim write to %s (ProtectSystem=, ProtectHome=)", dir)
		}
	}
	n.checkPrivilegedPorts(&f)
	for _, name := range service.KubernetesUnits {
		checkOrder(&f, name, kubernetes[name])
		if u := kubernetes[name]; u.Running() && u.Disabled() {
			f.Warn(healthcode.UnitDisabled, "systemctl enable "+name, "%s is running, but doesn't start at boot", name)
		}
	}
	return f.All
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

func checkOrder(f *finding.Group, name string, u probe.Unit) {
	if !u.Installed() {
		return
	}
	if slices.Contains(strings.Fields(u["After"]), ourUnit) {
		f.OK("%s starts after kineshim", name)
		return
	}
	f.Warn(healthcode.UnitMisconfigured,
		"systemctl edit "+strings.TrimSuffix(name, ".service")+", and add: [Unit] and below it After=kineshim.service",
		"%s doesn't start after kineshim, so it fails and restarts until its datastore is ready", name)
}

// checkPrivilegedPorts checks ports below 1024, for which the service needs a capability. Root has
// it unless the bounding set lacks it.
func (n *node) checkPrivilegedPorts(f *finding.Group) {
	const capability, first = "cap_net_bind_service", 1024
	if n.unit.Has(capability) {
		return
	}
	for _, l := range n.listeners() {
		if port := portNumber(l.Address); port < first && port > 0 {
			f.Fail(healthcode.UnitMisconfigured,
				"systemctl edit kineshim, and add: [Service] and below it AmbientCapabilities=CAP_NET_BIND_SERVICE and "+
					"CapabilityBoundingSet=CAP_NET_BIND_SERVICE",
				"%s: the service's user is not allowed to listen on %s: the port is below %d", l.Key, l.Address, first)
		}
	}
}

func orNothing(s string) string { return cmp.Or(s, "unknown") }
