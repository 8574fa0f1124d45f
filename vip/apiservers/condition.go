package apiservers

import (
	"fmt"
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/vip/apibalancer"
)

// Condition reports whether this server's balancer would have an API server without the other machine.
// installed means that Kubernetes is known to be installed. Otherwise only an API server's answer shows that.
func Condition(cfg config.Node, all []apibalancer.State, installed bool) health.Condition {
	const code = healthcode.APIServerUnreachable
	installed = installed || slices.ContainsFunc(all, func(s apibalancer.State) bool { return s.WasReady })
	if !installed || len(all) == 0 {
		return health.Pass(code, cfg.Name)
	}
	c := health.Fail(code, cfg.Name, nil).Say("The load balancer on %s doesn't reach its own Kubernetes API.", cfg.Name).Do(
		"check k3s on "+cfg.Name+": systemctl status k3s",
		"if k3s has bind-address or https-listen-port, list both servers' addresses in apiserver.servers: "+
			"sudo shimctl config edit")
	for _, s := range independent(cfg, all) {
		switch {
		case s.Problem != "":
			c = c.Because(fmt.Sprintf("%s: the API server at %s is not ready: %s", cfg.Name, s.Address, s.Problem))
		case s.WasReady:
			return health.Pass(code, cfg.Name)
		default:
			return health.Unsure(code, cfg.Name, nil).Say("The load balancer is starting.")
		}
	}
	return c
}

// independent returns the API servers on this machine or, if none is known to be here, all but the other's.
func independent(cfg config.Node, all []apibalancer.State) []apibalancer.State {
	local := slices.DeleteFunc(slices.Clone(all), func(s apibalancer.State) bool { return !s.Local })
	if len(local) > 0 {
		return local
	}
	other := cfg.APIServer.On(cfg.Members[cfg.Other()])
	return slices.DeleteFunc(slices.Clone(all), func(s apibalancer.State) bool { return s.Address == other })
}
