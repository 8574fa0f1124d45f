package pgproxy

import "slices"

// keepEnded is how many closed connections are remembered. A crash closes all at once.
const keepEnded = 1024

// backend is the PostgreSQL process of a closed connection.
type backend struct {
	pid      int
	database string
}

// CloseBackends closes the connections to these PostgreSQL processes. That aborts their statements,
// but unlike a signal, never a commit that waits for the standby. why is for the log.
func (r *Relay) CloseBackends(pids []int, why string) {
	r.cut(func(l *link) bool { return slices.Contains(pids, int(l.pid.Load())) }, why)
}

// DatabaseOf returns the database of the process of a current or recent connection; "": unknown.
func (r *Relay) DatabaseOf(pid int) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l := range r.links {
		if int(l.pid.Load()) == pid {
			return l.database
		}
	}
	for _, b := range slices.Backward(r.ended) {
		if b.pid == pid {
			return b.database
		}
	}
	return ""
}

// rememberBackend notes a connection that has ended. The caller holds r.mu.
func (r *Relay) rememberBackend(l *link) {
	if pid := l.pid.Load(); pid != 0 {
		r.ended = append(r.ended, backend{int(pid), l.database})
		r.ended = r.ended[max(0, len(r.ended)-keepEnded):]
	}
}
