package kubecheck

import (
	"context"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/doctor/finding"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
)

// checkOptions compares this server's k3s with the other one.
func checkOptions(ctx context.Context, f *finding.Group, k k3sconfig.Server, kv etcdserverpb.KVClient) {
	var (
		differences []string
		compared    bool
	)
	c, err := k3sdata.Read(ctx, kv)
	if err == nil && k.HasData {
		differences, compared, err = c.CompareOptions(k)
	}
	switch {
	case c != nil && c.Unreadable != nil:
		f.Unsure(k3sdata.UnreadableRemedy, "can't compare the servers' k3s options and versions: %v", c.Unreadable)
	case err != nil:
		f.Unsure("run this again", "can't compare the servers' k3s options: %v", err)
	case len(differences) > 0:
		f.Fail(healthcode.K3sOptionsDiffer,
			"give both servers the same options in "+k3sconfig.DefaultFile+", and restart k3s; or, for a server "+
				"that is gone: kubectl delete node NAME", "k3s's options differ: %s", strings.Join(differences, "\n"))
	case compared:
		f.OK("k3s has the same cluster-wide options on both servers")
	}

	if compared && err == nil {
		checkStoragePath(f, k, c)
	}
	if k.HasData && err == nil {
		checkVersion(f, k, c)
	}
}

// checkStoragePath raises no alarm, because a failover doesn't depend on the path.
func checkStoragePath(f *finding.Group, k k3sconfig.Server, c *k3sdata.Cluster) {
	difference, err := c.CompareStoragePath(k)
	if err != nil {
		f.Unsure("run this again", "can't compare the servers' storage paths: %v", err)
	} else if difference != "" {
		f.Warn(healthcode.K3sMisconfigured, k3sdata.StoragePathRemedy, "%s", difference)
	}
}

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
	f.Warn(healthcode.K3sVersionsDiffer, remedy, "k3s is %s here, and %s on the other server", own, newest)
}
