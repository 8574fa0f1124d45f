package kineshim

import (
	"context"
	"io"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/forward"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// restoreWait limits how long the result of a restore waits for the gate. A leader lease that
// lapsed briefly is renewed by the next heartbeat.
const restoreWait = 10 * time.Second

// Restore replaces all data with a snapshot. It only works on the primary; elsewhere it fails with
// FailedPrecondition and names the primary. If ctx is done before the snapshot has been verified,
// nothing changes. After that, the restore can't be interrupted.
func (e *Endpoint) Restore(ctx context.Context, r io.Reader, o engine.RestoreOptions) (engine.RestoreResult, error) {
	var none engine.RestoreResult
	route := e.opt.Router.Route()
	switch {
	case route.Local:
	case route.Target != "" && route.Node != "":
		return none, status.Errorf(codes.FailedPrecondition, "%s is not the primary: restore on %s", e.opt.Node, route.Node)
	default:
		return none, engine.Unavailable(forward.NoRoute(route))
	}
	token, s, err := e.dispatcher.local.enterGate()
	if err != nil {
		return none, err
	}
	restorer, ok := s.engine.(engine.Restorer)
	if !ok {
		return none, status.Error(codes.FailedPrecondition,
			"this node's engine cannot restore snapshots: set engine: native on both data nodes")
	}
	if err := s.beginCall(); err != nil {
		return none, err
	}
	defer s.endCall()
	callCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	result, err := restorer.Restore(callCtx, r, o)
	if err != nil {
		if ctx.Err() == nil && s.ctx.Err() != nil && callCtx.Err() != nil {
			return none, engine.InDoubt(context.Cause(s.ctx).Error())
		}
		return none, engine.ClientError(err)
	}
	// The restore is committed locally. It is only guaranteed to persist if this node is still the
	// primary.
	waitCtx, stop := context.WithTimeout(context.WithoutCancel(ctx), restoreWait)
	defer stop()
	if err := e.opt.Gate.Wait(waitCtx, token); err != nil {
		return none, engine.InDoubt(errTokenDead.Error() + " during the restore: " + err.Error())
	}
	return result, nil
}
