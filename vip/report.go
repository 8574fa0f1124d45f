package vip

import (
	"errors"
	"fmt"
	"time"
)

// noCarrier is the error of an interface, by name, whose link is down.
type noCarrier string

// Error must keep its wording, because a member or a doctor of 0.7.0 takes the interface's name from it.
func (link noCarrier) Error() string { return string(link) + " has no carrier" }

func (k *keeper) reportHeld() {
	switch {
	case k.foreign != "":
		k.report(fmt.Sprintf("another host, %s, claims the address too, so clients may reach either. %s",
			k.foreign, k.conflictRemedy()))
	case !k.up:
		k.reportError(noCarrier(k.place.Interface))
	default:
		k.report("")
	}
}

// fail reports a failure, which is retried after retryEvery. It returns false.
func (k *keeper) fail(now time.Time, err error) bool {
	k.notUntil = now.Add(retryEvery)
	k.reportError(err)
	return false
}

func (k *keeper) reportError(err error) {
	link, _ := errors.AsType[noCarrier](err)
	k.publish(err.Error(), false, string(link))
}

// report publishes the state, with a problem of this node or without any.
func (k *keeper) report(problem string) { k.publish(problem, false, "") }

// publish sets the status, and logs a problem when it is new.
func (k *keeper) publish(problem string, unanswered bool, unpluggedLink string) {
	hook := k.hook.state()
	k.mu.Lock()
	s := &k.status
	old := s.Problem
	s.Held, s.Problem, s.ForeignMAC = k.held, problem, k.foreign
	s.Unusable, s.Unanswered = problem != "" && !unanswered && !(k.held && k.up), unanswered
	s.UnpluggedLink = unpluggedLink
	s.Hook, s.HookFailing, s.HookMoved, s.HookFailures = hook.outcome, hook.failing, hook.moved, hook.failures
	s.Interface, s.MAC, s.MACs = "", "", k.ownMACs
	if k.placed {
		s.Interface, s.MAC = k.place.Interface, k.place.MAC.String()
	}
	k.mu.Unlock()
	switch {
	case problem != "" && problem != old:
		if line := k.logLimit.Allow(time.Now(), "problem", problem); line.Due {
			k.log.Warn("virtual address", "problem", problem, "held", k.held, "suppressed", line.Suppressed)
		}
	case problem == "" && old != "":
		if line := k.logLimit.Allow(time.Now(), "over", old); line.Due {
			k.log.Info("virtual address: problem resolved", "was", old, "held", k.held, "suppressed", line.Suppressed)
		}
	}
}
