package kubecheck

import (
	"net/netip"
	"regexp"
	"strings"

	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

var (
	nodeIPFlag = regexp.MustCompile(`(^|\s)(--node-ip|-i)[\s=]`)
	nodeIPKey  = regexp.MustCompile(`(?m)^['"]?node-ip['"]?\+?\s*:`)
)

// CheckNodeIP warns about k3s without --node-ip. It uses the interface's first IPv6 address as the
// server's own. Linux lists the newest address first, which is the virtual one.
func (s Server) CheckNodeIP(k3s probe.Unit, configFile string) health.Report {
	var vips []string
	for _, v := range s.Config.VIPs {
		if p, err := v.Prefix(); err == nil && p.Addr().Is6() && !v.HookOnly {
			vips = append(vips, p.Addr().String())
		}
	}
	if vips == nil {
		return nil
	}
	f, all := finding.Group{Check: VIPCheck}, strings.Join(vips, ", ")
	switch {
	case !k3s.Installed():
		f.OK("%s is an IPv6 address: when you install k3s here, use --node-ip with the server's own addresses, "+
			"or it may use the virtual one", all)
	case nodeIPFlag.MatchString(k3s["ExecStart"]) || inK3sConfig(configFile, nodeIPKey):
		f.OK("k3s has --node-ip, so it doesn't use %s as the server's own address", all)
	default:
		f.Warn(healthcode.K3sMisconfigured, "add node-ip: "+s.ownAddress()+" to "+configFile+
			", with the server's static IPv6 address after a comma if it has one; then: systemctl restart k3s",
			"k3s has no --node-ip: while this server has %s, k3s uses it as the server's own address, "+
				"but after a failover it belongs to the other server", all)
	}
	return f.All
}

// ownAddress returns the address at which the other members reach this node, or a placeholder if
// only its name is configured.
func (s Server) ownAddress() string {
	if at, err := netip.ParseAddrPort(s.Config.Self().Peer); err == nil && !at.Addr().IsUnspecified() {
		return at.Addr().String()
	}
	return "ADDRESS"
}
