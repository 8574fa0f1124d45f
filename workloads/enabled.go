package workloads

// Enabled reports whether an operator has enabled moving pods, as far as this server knows.
func (m *Manager) Enabled() bool { return m.api.Load() != nil }
