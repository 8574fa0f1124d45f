package apibalancer

// State is the result of the health checks of one API server.
type State struct {
	Address string
	// Local means that the address is one of this machine's.
	Local bool
	// WasReady means that it has passed a check. Problem is why it has failed the last few; "" if it hasn't.
	WasReady bool
	Problem  string
}

// States returns the state of each server.
func (b *Balancer) States() (all []State) {
	for _, s := range b.servers {
		s.mu.Lock()
		all = append(all, State{Address: s.addr, Local: s.here, WasReady: s.wasReady, Problem: s.health.why})
		s.mu.Unlock()
	}
	return all
}
