package kineshim

import "kineshim/kineshim/engine"

// stoppedEngine is what the endpoint remembers of an engine.
type stoppedEngine struct {
	epoch uint64
	// failure is "" if the engine worked until it was stopped.
	failure string
}

// failureOf returns why an engine that isn't closed yet has failed; "" if it hasn't.
func failureOf(e engine.Engine) string {
	select {
	case <-e.Failed():
	default:
		return ""
	}

	if explained, ok := e.(interface{ FailureReason() string }); ok {
		return explained.FailureReason()
	}
	return engine.ErrBroken.Error()
}

// reportRestart calls Options.Restarting if this epoch has had an engine. A new epoch is in the cluster
// record anyway. The caller holds changing.
func (e *Endpoint) reportRestart(epoch uint64) {
	last := e.stopped
	e.stopped = nil
	if last != nil && last.epoch == epoch && e.opt.Restarting != nil {
		e.opt.Restarting(last.failure)
	}
}
