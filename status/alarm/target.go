package alarm

import "time"

const (
	// minRetryDelay and maxRetryDelay limit the delay before an alarm is retried, which doubles
	// each time.
	minRetryDelay, maxRetryDelay = 30 * time.Second, 5 * time.Minute
	// maxRetryAfter limits the delay that a service can ask for, so that one bad response can't
	// silence a channel for days.
	maxRetryAfter = time.Hour
	// minProbeDelay and maxProbeDelay limit the delay before a probe, which grows with the age of
	// the failure.
	minProbeDelay, maxProbeDelay = 5 * time.Minute, time.Hour
)

// target is one channel with its retry state. Each mail recipient is a target of its own.
type target struct {
	sender
	// id is the result of identify.
	id string
	// covered means that a host's channel is also one of the cluster's.
	covered    bool
	deliveries deliveries
	// retries counts the alarms that failed since the last success. Nothing is sent before retryAt.
	retries int
	retryAt time.Time
	// throttled means that the service's last response asked for a delay.
	throttled bool
	// nextProbe is when a failing target gets a test message, if it has no alarm to retry.
	nextProbe time.Time
	// lastLogged is when a failure was last logged.
	lastLogged time.Time
}

// record takes the outcome of any attempt: an alarm, a test or a probe.
func (x *target) record(err error, now time.Time) {
	x.deliveries.record(err, now)
	if err == nil {
		x.retries, x.retryAt, x.lastLogged = 0, time.Time{}, time.Time{}
		return
	}
	x.nextProbe = now.Add(min(maxProbeDelay, max(minProbeDelay, now.Sub(x.deliveries.failure.Since))))
	delay := asDeliveryError(err).retryAfter
	if x.throttled = delay > 0; x.throttled {
		x.postpone(now.Add(delay))
	}
}

// retrySoon shortens the delays that have grown while this member had no network.
func (x *target) retrySoon(now time.Time) {
	if !x.deliveries.failing() || x.throttled {
		return
	}

	soon := now.Add(minRetryDelay) // DHCP and DNS may need a moment
	x.retries, x.nextProbe = 0, soon
	if x.retryAt.After(soon) {
		x.retryAt = soon
	}
}

// backOff delays the retry of an alarm. Failed tests and probes don't delay alarms.
func (x *target) backOff(now time.Time) {
	x.postpone(now.Add(min(maxRetryDelay, minRetryDelay<<min(x.retries, 10))))
	x.retries++
}

func (x *target) postpone(until time.Time) {
	if until.After(x.retryAt) {
		x.retryAt = until
	}
}
