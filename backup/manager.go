// Package backup keeps a continuous, encrypted backup of the datastore at another place.
package backup

import pb "kineshim/proto"

// Manager runs on both data nodes.
type Manager struct{}

// Status returns nil if no backup is configured. It doesn't block, and the result is the caller's.
func (m *Manager) Status() *pb.BackupStatus { return nil }
