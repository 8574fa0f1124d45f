package kubecheck

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/doctor/finding"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
)

// CheckK3sSettings finds settings with which the k3s below Root can't start, or can't be reached.
func (s Server) CheckK3sSettings() []finding.Finding {
	k, err := k3sconfig.Inspect(s.Root)
	if err != nil { // CheckK3sData reports it
		return nil
	}
	f := finding.Group{Check: DatastoreCheck}
	failWith := func(err error) { f.Fail("follow those steps", "%v", err) }
	switch {
	case k.Agent && k.Endpoint != "":
		failWith(k3ssetup.ErrAgent)
	case k.Agent:
		f.Warn("see docs/start/migrate.md",
			"this machine runs a k3s agent, so the Kubernetes API depends on the other server")
	}
	if err := k3ssetup.RequireNodeIP(s.Config, k); err != nil {
		failWith(err)
	}
	if stale, err := k3ssetup.StaleNodeIP(k); err != nil {
		f.Unsure("run this again", "can't check k3s's node-ip: %v", err)
	} else if stale != "" {
		f.Fail("shimctl k3s configure && systemctl restart k3s",
			"%s has node-ip %s, which isn't an address of this machine", k.DropIn, stale)
		f.Violates(healthcode.K3sCannotStart)
	}
	s.checkAPIAddress(&f, k)
	return f.All
}

// checkAPIAddress finds settings that move k3s's API away from where the load balancer looks for it.
func (s Server) checkAPIAddress(f *finding.Group, k k3sconfig.Server) {
	servers, port := s.Config.APIServer.Servers, k.APIPort()
	hasPort := func(server string) bool { return strings.HasSuffix(server, ":"+port) }
	if k.HasData && len(servers) > 0 && !slices.ContainsFunc(servers, hasPort) {
		f.Fail("set apiserver.server_port: "+port+" with shimctl config edit",
			"k3s has https-listen-port %s, but the load balancer connects to %s", port, strings.Join(servers, " and "))
	}
	bound, err := netip.ParseAddr(k.Setting("bind-address"))
	if err != nil || bound.IsUnspecified() || len(servers) == 0 {
		return
	}
	mayBeBound := func(server string) bool {
		at, err := netip.ParseAddrPort(server)
		return err != nil || at.Addr() == bound // a name may resolve to it
	}
	if !slices.ContainsFunc(servers, mayBeBound) {
		f.Fail("list both servers' bind-address and port in apiserver.servers, with shimctl config edit",
			"k3s has bind-address %s, but the load balancer connects to %s", bound, strings.Join(servers, " and "))
	}
}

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
		f.Fail("give both servers the same options in "+k3sconfig.DefaultFile+", and restart k3s; or, for a server "+
			"that is gone: kubectl delete node NAME", "k3s's options differ: %s", strings.Join(differences, "\n"))
		f.Violates(healthcode.K3sOptionsDiffer)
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
