package k3ssetup

import (
	"fmt"

	"kineshim/k3s/k3sconfig"
)

// IsRehearsal reports whether the node belongs to a cluster that only tests a recovery.
func IsRehearsal(dataDir string) (bool, error) {
	s, err := LoadSettings(dataDir)
	return s != nil && s.Rehearsal, err
}

// RunsNoPods reports whether k3s starts without a kubelet, as it does in a rehearsal.
func RunsNoPods(k k3sconfig.Server) bool { return k.Enabled("disable-agent") }

// CheckRehearsal refuses a rehearsal beside a k3s that would run the restored pods. Its configuration
// isn't changed once it has data.
func (s Settings) CheckRehearsal(k k3sconfig.Server) error {
	if s.Rehearsal && k.HasData && !RunsNoPods(k) {
		return fmt.Errorf("the k3s in %s would run the restored pods, which a rehearsal must not: uninstall it first",
			k.ServerDir)
	}
	return nil
}
