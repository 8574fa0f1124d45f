package doctor

import (
	"strings"

	"kineshim/internal/k3s/k3sconfig"
	"kineshim/internal/k3s/k3ssetup"
)

// checkK3sEndpoints warns about a k3s that loses its datastore whenever this kineshim stops.
func (n *node) checkK3sEndpoints(root string) []Finding {
	k, err := k3sconfig.Load(root) // checkK3sData reports an error
	if err != nil || !k.UsesKineshim() {
		return nil
	}
	const (
		single   = "k3s has only one datastore endpoint, so it has no datastore while kineshim is stopped here"
		update   = "shimctl k3s configure && systemctl restart k3s"
		stopBoth = "until then, stop k3s whenever you stop kineshim"
	)
	f := findings{check: datastoreCheck}
	switch {
	case strings.Contains(k.Endpoint, ","):
		f.ok("k3s has a second datastore endpoint, for the time when kineshim is stopped here")
	case len(k3ssetup.Endpoints(n.cfg)) > 1:
		f.warn(update, single)
	case len(n.cfg.VIPs) > 0:
		f.warn("set vip_etcd.port: 2379 on both servers (docs/set-up/k3s.md), then: "+update+"\n"+stopBoth,
			single)
	default:
		f.warn("add a virtual address (docs/set-up/address.md)\n"+stopBoth, single)
	}
	return f.all
}
