package apiservers

import (
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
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

	var unready observed.UnreadyAPIServers
	for _, s := range independent(cfg, all) {
		switch {
		case s.Problem != "":
			unready.Servers = append(unready.Servers, observed.NamedError{Name: s.Address, Err: s.Problem})
		case s.WasReady:
			return health.Pass(code, cfg.Name)
		default:
			return health.Unsure(code, cfg.Name, observed.StillStarting{})
		}
	}
	return health.Fail(code, cfg.Name, unready)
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
