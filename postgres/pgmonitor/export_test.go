package pgmonitor

// SessionPID returns the backend of Observe's session.
func (m *Monitor) SessionPID() uint32 { return m.conn.PID() }
