package kubecheck

import (
	"net/netip"
	"slices"
	"strings"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
)

// CheckK3sSettings finds settings with which the k3s below Root can't start, or can't be reached.
func (s Server) CheckK3sSettings() health.Report {
	k, err := k3sconfig.Inspect(s.Root)
	if err != nil { // CheckK3sData reports it
		return nil
	}
	f := finding.Group{Check: DatastoreCheck}
	failWith := func(err error) { f.Fail(healthcode.K3sMisconfigured, "follow those steps", "%v", err) }
	switch {
	case k.Agent && k.Endpoint != "":
		failWith(k3ssetup.ErrAgent)
	case k.Agent:
		f.Warn(healthcode.K3sMisconfigured, "see docs/start/migrate.md",
			"this machine runs a k3s agent, so the Kubernetes API depends on the other server")
	}
	if err := k3ssetup.RequireNodeIP(s.Config, k); err != nil {
		failWith(err)
	}
	if stale, err := k3ssetup.StaleNodeIP(k); err != nil {
		f.Unsure("run this again", "can't check k3s's node-ip: %v", err)
	} else if stale != "" {
		f.Fail(healthcode.K3sCannotStart, "shimctl k3s configure && systemctl restart k3s",
			"%s has node-ip %s, which isn't an address of this machine", k.DropIn, stale)
	}
	s.checkAPIAddress(&f, k)
	return f.All
}

// checkAPIAddress finds settings that move k3s's API away from where the load balancer looks for it.
func (s Server) checkAPIAddress(f *finding.Group, k k3sconfig.Server) {
	servers, port := s.Config.APIServer.Servers, k.APIPort()
	hasPort := func(server string) bool { return strings.HasSuffix(server, ":"+port) }
	if k.HasData && len(servers) > 0 && !slices.ContainsFunc(servers, hasPort) {
		f.Fail(healthcode.K3sMisconfigured, "set apiserver.server_port: "+port+" with shimctl config edit",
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
		f.Fail(healthcode.K3sMisconfigured,
			"list both servers' bind-address and port in apiserver.servers, with shimctl config edit",
			"k3s has bind-address %s, but the load balancer connects to %s", bound, strings.Join(servers, " and "))
	}
}
