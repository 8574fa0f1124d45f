package kine

import (
	"context"
	"errors"

	"kineshim/kineshim/auth"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
)

// errAccessControl prevents kine's engine from starting while access control is enabled.
var errAccessControl = errors.New("access control is enabled (etcdctl auth enable), but kine doesn't support it: " +
	"every client could read and change everything. " +
	"Start with engine: native and disable access control (etcdctl auth disable) before you return to kine")

// StartUnlessProtected is Start for a data node. It fails if the native engine has left access control
// enabled.
func StartUnlessProtected(ctx context.Context, s engine.Session) (engine.Engine, error) {
	stored, err := kinetable.StoredAccess(ctx, s.DSN(s.SocketDir))
	if err != nil {
		return nil, err
	}
	if stored != nil {
		access, err := auth.Unmarshal(stored)
		if err != nil {
			return nil, err
		}
		if access.Enabled() {
			return nil, errAccessControl
		}
	}
	return Start(ctx, s)
}
