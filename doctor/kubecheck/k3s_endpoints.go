package kubecheck

import (
	"strings"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
)

// CheckK3sEndpoints warns about a k3s that loses its datastore whenever this kineshim stops.
func (s Server) CheckK3sEndpoints() health.Report {
	k, err := k3sconfig.Load(s.Root) // CheckK3sData reports an error
	if err != nil || !k.UsesKineshim() {
		return nil
	}
	const (
		single   = "k3s has only one datastore endpoint, so it has no datastore while kineshim is stopped here"
		update   = "shimctl k3s configure && systemctl restart k3s"
		stopBoth = "until then, stop k3s whenever you stop kineshim"
	)
	f := finding.Group{Check: DatastoreCheck}
	switch {
	case strings.Contains(k.Endpoint, ","):
		f.OK("k3s has a second datastore endpoint, for the time when kineshim is stopped here")
	case len(k3ssetup.Endpoints(s.Config)) > 1:
		f.Warn(healthcode.K3sMisconfigured, update, single)
	case len(s.Config.VIPs) > 0:
		f.Warn(healthcode.K3sMisconfigured,
			"set vip_etcd.port: 2379 on both servers (docs/set-up/k3s.md), then: "+update+"\n"+stopBoth, single)
	default:
		f.Warn(healthcode.K3sMisconfigured, "add a virtual address (docs/set-up/address.md)\n"+stopBoth, single)
	}
	return f.All
}
