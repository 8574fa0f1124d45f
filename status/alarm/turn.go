package alarm

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
)

// Answer is a member's response to another member's alarm query.
type Answer struct {
	// Cluster is how a data node sees the cluster; nil from a witness, and while it doesn't know.
	Cluster *ClusterState `json:"cluster,omitempty"`
	// Out means that it is no longer a member, for example after a replacement.
	Out bool `json:"out,omitempty"`
	// Able means that it has a channel whose last delivery didn't fail.
	Able bool `json:"able,omitempty"`
	// Handling are the kinds that it is sending, or will send when the rate limit allows.
	Handling []Kind `json:"handling,omitempty"`
	// Reported is the last incident of each kind that it has reported.
	Reported []span `json:"told,omitempty"`
	// Journal is the digest of its journal; "" if it sends no alarms.
	Journal string `json:"journal,omitempty"`
	// Channels are the kinds of its channels. Empty means none, and nil unknown.
	Channels []string `json:"channels,omitzero"`
	// Failures are its failing channels, as many as fit.
	Failures []Failure `json:"failures,omitempty"`
}

// ClusterState is the part of a server's report that it sends with each answer.
type ClusterState struct {
	Serving bool `json:"serving"`
	// Armed is only read by 0.7.0, when it gets no report.
	Armed bool `json:"armed"`
}

func serverAnswer(self string, r health.Report) Answer {
	a := Answer{Out: r.Get(healthcode.MemberExcluded, self).Fails()}
	if r.Get(health.DatastoreUnavailable, "").Status != health.Unknown {
		a.Cluster = &ClusterState{Serving: r.Serving(), Armed: r.Armed()}
	}
	return a
}

// AnswerWithoutNotifier returns the encoded answer of a server that sends no alarms, so that no other
// member waits for it.
func AnswerWithoutNotifier(self string, r health.Report) []byte {
	return serverAnswer(self, r).encode()
}

// span is an incident that a member has reported. Until is zero if it was still open.
type span struct {
	Kind  Kind      `json:"kind"`
	From  time.Time `json:"from"`
	Until time.Time `json:"until,omitzero"`
	// Impact is that of its last message; "" from older releases.
	Impact health.Impact `json:"impact,omitempty"`
}

// Other is another member of the cluster, with its answer.
type Other struct {
	record.Member
	// Answered means that the member is reachable.
	Answered bool
	Answer   Answer
}

// IsActive reports whether the member is reachable and still in the cluster.
func (o Other) IsActive() bool { return o.Answered && !o.Answer.Out }

// isCutOff reports whether none of the others is reachable. There are no others after serve --alone.
func isCutOff(others []Other) bool {
	return len(others) > 0 && !slices.ContainsFunc(others, Other.IsActive)
}

// NewOther returns a member with its encoded answer.
func NewOther(m record.Member, answered bool, answer []byte) Other {
	o := Other{Member: m, Answered: answered}
	if json.Unmarshal(answer, &o.Answer) != nil {
		o.Answer = Answer{}
	}
	return o
}

const (
	// maxAnswer limits an encoded Answer, because messages between voters have a size limit.
	maxAnswer = 1700
	// clockSkew is how far two members' times for the same incident may differ.
	clockSkew = time.Minute
	// maxTurnWait limits the wait for a member with higher priority, which may hang or not see the
	// problem, and for one that is down and may have sent the alarm already.
	maxTurnWait = time.Minute
)

// encode encodes the answer, and drops texts until it fits into maxAnswer.
func (a Answer) encode() []byte {
	for {
		b, err := json.Marshal(a)
		if err != nil || len(b) <= maxAnswer {
			return b
		}

		switch {
		case a.Channels != nil:
			a.Channels = nil
		case len(a.Failures) > 0:
			a.Failures = a.Failures[:len(a.Failures)-1]
		default:
			return nil
		}
	}
}

// comesBefore reports whether a has priority over b: data nodes first, by name.
func comesBefore(a, b record.Member) bool {
	if a.Role != b.Role {
		return a.Role == record.Data
	}
	return cmp.Less(a.Name, b.Name)
}

// verdict is what a member does about an alarm that is due.
type verdict string

const (
	notify verdict = "notify"
	wait   verdict = "wait"
	skip   verdict = "skip" // another member has sent it
)

// turn decides from the other members' answers whether this member sends the alarm. It lists the
// kind in its own Handling before it asks, so if two members ask at once, at least one sees the
// other.
func turn(self record.Member, k Kind, m condition, others []Other, now time.Time) verdict {
	for _, o := range others {
		for _, s := range o.Answer.Reported {
			if s.Kind == k && s.covers(m, now) {
				return skip
			}
		}
	}
	for _, o := range others {
		if slices.Contains(o.Answer.Handling, k) {
			return wait
		}
		first := o.Answer.Able && comesBefore(o.Member, self)
		mayHaveTold := m.predatesStart && !o.Answered
		// It has reported another stage of this incident, so one of the two views is about to change.
		ahead := o.Answer.Able && m.Open && slices.ContainsFunc(o.Answer.Reported, func(s span) bool {
			return s.Kind == k && (s.Until.IsZero() || s.Until.After(m.From))
		})
		if (first || mayHaveTold || ahead) && (m.waitingSince.IsZero() || now.Sub(m.waitingSince) < maxTurnWait) {
			return wait
		}
	}
	return notify
}

// covers reports whether the span makes a message about the condition redundant.
func (s span) covers(m condition, now time.Time) bool {
	switch {
	case s.Kind == FailedOver: // both times are from the record
		return !s.From.Before(m.From)
	case m.Open:
		return s.Until.IsZero() && (s.Impact == "" || s.Impact == m.Impact)
	}
	return !s.From.After(m.Until.Add(clockSkew)) && !m.From.After(cmp.Or(s.Until, now).Add(clockSkew))
}
