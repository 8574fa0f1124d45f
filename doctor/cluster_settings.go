package doctor

import (
	"errors"
	"io/fs"
	"slices"
	"strings"

	"kineshim/doctor/finding"
	"kineshim/internal/config/settings"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// applyClusterSettings gives the other checks the configuration that the service uses, and reports
// how it differs from the file.
func (n *node) applyClusterSettings() health.Report {
	f := finding.Group{Check: configCheck}
	stored, err := settings.Read(n.cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrPermission) { // other checks report a lack of access
		f.Warn(healthcode.SettingsUnapplied, "restart kineshim: it gets them from the other server", "%v", err)
	}
	file := n.cfg
	var unfit settings.Unfit
	n.cfg, unfit = stored.Override(file)
	for _, w := range unfit.Warnings() {
		f.Warn(healthcode.SettingsUnapplied, "correct them with shimctl config edit, or correct "+n.path, "%s", w)
	}
	for _, name := range settings.Ignored(file, n.cfg) {
		f.Warn(healthcode.SettingsUnapplied,
			"update or remove it there; to use each member's file again: shimctl config unset "+name,
			"%s in %s differs from the cluster settings, which take precedence", name, n.path)
	}
	if used := slices.DeleteFunc(stored.Names(), func(s string) bool { return unfit[s] != nil }); len(used) > 0 {
		f.OK("the cluster settings define %s", strings.Join(used, ", "))
	}
	return f.All
}
