package kubecheck

import (
	"kineshim/doctor/finding"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
)

// checkStoragePath raises no alarm, because a failover doesn't depend on the path.
func checkStoragePath(f *finding.Group, k k3sconfig.Server, c *k3sdata.Cluster) {
	difference, err := c.CompareStoragePath(k)
	if err != nil {
		f.Unsure("run this again", "can't compare the servers' storage paths: %v", err)
	} else if difference != "" {
		f.Warn(k3sdata.StoragePathRemedy, "%s", difference)
	}
}
