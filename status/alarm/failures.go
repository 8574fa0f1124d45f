package alarm

import (
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/record"
	"kineshim/status/monitor"
)

// maxFailureText limits a failure's texts, in characters, so that several fit into an Answer.
const maxFailureText = 200

// Failure describes a channel whose last delivery failed. It contains no secrets.
type Failure struct {
	// Member failed to deliver. The receiver of an Answer sets it.
	Member record.Member `json:"-"`
	// Channel identifies it in the configuration, such as "webhooks.0". Target is for people, such
	// as "ntfy".
	Channel string `json:"channel"`
	Target  string `json:"target"`
	// Since is the first failure after the last success. Last is the latest, and Error its cause.
	Since time.Time `json:"since"`
	Last  time.Time `json:"last"`
	Error string    `json:"error"`
}

// Delivery returns the condition of a member's channels, from their failures.
func Delivery(m record.Member, failures []Failure) health.Condition {
	found := observed.FailingChannels{OnWitness: m.Role == record.Witness}
	for _, f := range failures {
		found.Channels = append(found.Channels,
			observed.FailingChannel{Key: f.Channel, Target: f.Target, Err: f.Error, Since: f.Since})
	}
	return health.FailIf(len(failures) > 0, healthcode.AlarmsFailing, m.Name, found)
}

// deliveries is the record of one channel.
type deliveries struct {
	// failure has the times and the error; zero unless the last delivery failed.
	failure Failure
	// total counts the failures since the process started.
	total uint64
}

func (h *deliveries) failing() bool { return !h.failure.Since.IsZero() }

func (h *deliveries) record(err error, now time.Time) {
	if err == nil {
		h.failure = Failure{}
		return
	}
	now = now.UTC().Truncate(time.Second)
	if !h.failing() {
		h.failure.Since = now
	}
	h.failure.Last, h.failure.Error = now, cut(line(asDeliveryError(err).summary), maxFailureText)
	h.total++
}

// channelState is a snapshot of one channel.
type channelState struct {
	name, title string
	deliveries
}

func (n *Notifier) states() (all []channelState) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, x := range n.targets {
		all = append(all, channelState{x.name, x.title, x.deliveries})
	}
	if h := n.cfg.Heartbeat; h != nil {
		all = append(all, h.state())
	}
	return all
}

// Channels returns the metrics of this member's channels, including the heartbeat.
func (n *Notifier) Channels() (all []monitor.AlarmChannel) {
	for _, s := range n.states() {
		all = append(all, monitor.AlarmChannel{Name: s.name, LastFailure: s.failure.Last, Failures: s.total})
	}
	return all
}

// Failures returns this member's failing channels. It doesn't block.
func (n *Notifier) Failures() (all []Failure) {
	for _, s := range n.states() {
		if f := s.failure; s.failing() {
			f.Member, f.Channel, f.Target = n.cfg.Self, s.name, cut(line(s.title), maxFailureText)
			all = append(all, f)
		}
	}
	return all
}

// Failures returns the member's failing channels.
func (o Other) Failures() (all []Failure) {
	for _, f := range o.Answer.Failures {
		f.Member, f.Channel, f.Target, f.Error = o.Member, line(f.Channel), line(f.Target), line(f.Error)
		all = append(all, f)
	}
	return all
}
