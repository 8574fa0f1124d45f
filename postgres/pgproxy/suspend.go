package pgproxy

import (
	"fmt"
	"time"
)

// suspension keeps a database from getting new sessions.
type suspension struct {
	until  time.Time
	reason string
}

// Suspend closes a database's connections, and refuses new ones for the given time, which may be
// zero. It spares Maintenance. The reason, such as "it filled the lock table", is sent to clients.
func (r *Relay) Suspend(database string, refusal time.Duration, reason string) {
	r.mu.Lock()
	if r.suspensions == nil {
		r.suspensions = map[string]suspension{}
	}
	r.suspensions[database] = suspension{time.Now().Add(refusal), reason}
	r.mu.Unlock()

	r.cut(func(l *link) bool { return l.restrictable && l.database == database }, "database "+database+": "+reason)
}

// checkSuspension returns why the database gets no session. The caller holds r.mu.
func (r *Relay) checkSuspension(database string) error {
	s := r.suspensions[database]
	left := time.Until(s.until)
	if left <= 0 {
		return nil
	}
	return fmt.Errorf("database %s is refused for another %v, because %s",
		database, left.Truncate(time.Second)+time.Second, s.reason)
}

// CloseAll closes all connections. why is for the log.
func (r *Relay) CloseAll(why string) {
	r.cut(func(*link) bool { return true }, why)
}
