package kubecheck

import (
	"kineshim/doctor/finding"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
)

// checkVersion finds an unfinished upgrade of k3s. Only the older server reports it, since the remedy runs there.
func checkVersion(f *finding.Group, k k3sconfig.Server, c *k3sdata.Cluster) {
	name, err := k.NodeName()
	if err != nil {
		f.Unsure("run this again", "can't compare the servers' k3s versions: %v", err)
		return
	}

	own, newest := c.VersionOfServer(name), c.ServerVersion()
	if own == "" || own == newest {
		return
	}

	remedy := "sudo sh -c 'shimctl k3s install-command --version " + newest + " | sh'"
	if err := c.CheckServerUpgrade(name, newest); err != nil {
		remedy = "upgrade k3s; see docs/set-up/k3s.md\n" + err.Error()
	}
	f.Warn(remedy, "k3s is %s here, and %s on the other server", own, newest)
	f.Violates(healthcode.K3sVersionsDiffer)
}
