package alarm

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
)

// Message is what an operator gets. Its JSON is what plain webhooks and commands get.
type Message struct {
	Kind Kind `json:"kind"`
	// State is "wrong" (firing), "well" (resolved) or "news" (a past event).
	State    string `json:"state"`
	Headline string `json:"headline"`
	// Act means that an operator must do something. Otherwise it is enough to wait.
	Act bool     `json:"act"`
	Why []string `json:"why,omitempty"`
	Do  []string `json:"do,omitempty"`
	// Since and Until are the incident's start and end.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// LeftOut is how many further incidents of this kind started and were resolved since the last
	// message.
	LeftOut int `json:"left_out,omitempty"`
	// Node is the sender.
	Node    string `json:"node"`
	Cluster string `json:"cluster,omitempty"`
	// Text is the whole message in human-readable form.
	Text string `json:"text"`
}

// The values of Message.State.
const (
	stateFiring   = "wrong"
	stateResolved = "well"
	stateInfo     = "news"
)

// statusCommand is the last advice in every alarm.
const statusCommand = "to see the current state, on either server: sudo shimctl status"

func (t takeover) facts() Facts {
	return Facts{
		Headline: fmt.Sprintf("%s has taken over from %s.", t.to, t.from), Why: []string{t.why},
		Do: []string{fmt.Sprintf("wait: %s rejoins automatically if its machine is healthy. You get another message if "+
			"automatic failover isn't armed again", t.from)},
	}
}

// compose creates the message about a condition. now describes the cluster's current state, which a
// resolution includes if it is about availability or failover.
func compose(k Kind, m condition, now Facts) Message {
	msg := Message{Kind: k, State: stateFiring, Headline: m.Facts.Headline, Why: m.Facts.Why, Do: m.Facts.Do,
		Since: m.From, Until: m.Until}
	switch {
	case k == FailedOver, k == Damage && !m.Open && m.From.Equal(m.Until):
		msg.State, msg.Until = stateInfo, time.Time{}
	case k == Damage && !m.Open: // its facts say that the disk still needs checking
		msg.State = stateResolved
	case !m.Open:
		if !k.isAboutFailover() {
			now = Facts{}
		}
		msg.State, msg.Headline, msg.Why, msg.Do = stateResolved, over(k, now.Headline), now.Why, now.Do
	}
	msg.Act = slices.ContainsFunc(msg.Do, needsAction)
	if k != Trial {
		msg.Do = append(slices.Clone(msg.Do), statusCommand)
	}
	return msg
}

// needsAction distinguishes advice to act from advice to wait, by the prefix that package proto
// uses. Advice to wait a few seconds and then act counts as action, because that time has passed.
func needsAction(advice string) bool { return !strings.HasPrefix(advice, "wait: ") }

// over is the headline of a resolution.
func over(k Kind, headline string) string {
	switch k {
	case NobodyServes:
		return strings.TrimSpace("The datastore is available again. " + headline)
	case NotArmed:
		return strings.TrimSpace("Resolved: " + headline)
	case LostWrites:
		return "An operator has discarded the saved lost writes."
	case Workloads:
		return "Resolved: no pods are waiting, and kineshim can move them."
	case Backup:
		return "Resolved: the backup no longer needs attention."
	case Disk:
		return "The disk has free space again."
	}
	return "The certificate has been renewed."
}

const (
	// maxLine and maxLines limit a message's texts, in characters and entries. Discord has the
	// lowest limit of all services, 2000 characters.
	maxLine, maxLines = 300, 5
	// maxText limits Message.Text, in characters.
	maxText = 1800
)

// finish cleans the texts, which contain names and errors from elsewhere, and writes Text.
func (m *Message) finish() {
	m.Headline, m.Why, m.Do = line(m.Headline), lines(m.Why), lines(m.Do)
	var b strings.Builder
	b.WriteString(m.Headline + "\n\n")
	switch {
	case m.Kind == Trial:
	case m.Act:
		b.WriteString("Action is required.\n")
	default:
		b.WriteString("No action is required.\n")
	}
	for _, why := range m.Why {
		b.WriteString("why: " + why + "\n")
	}
	for _, do := range m.Do {
		b.WriteString("do: " + do + "\n")
	}
	b.WriteString("\n")
	switch {
	case m.State == stateInfo && !m.Since.IsZero():
		b.WriteString("At " + clock(m.Since) + ". ")
	case !m.Until.IsZero():
		fmt.Fprintf(&b, "It lasted from %s to %s. ", clock(m.Since), clock(m.Until))
	case !m.Since.IsZero():
		b.WriteString("Since " + clock(m.Since) + ". ")
	}
	if m.LeftOut > 0 {
		fmt.Fprintf(&b, "It happened %d more times since the last message. ", m.LeftOut)
	}
	b.WriteString("Sent by " + line(m.Node))
	if m.Cluster != "" { // a witness's test message has no cluster
		b.WriteString(", cluster " + line(m.Cluster))
	}
	b.WriteString(".")
	m.Text = cut(b.String(), maxText)
}

func clock(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

// line returns s on one line, without characters that control a terminal, a header or the direction
// of text, and not too long.
func line(s string) string {
	s = strings.Map(func(r rune) rune {
		switch {
		case unicode.IsSpace(r) || unicode.IsControl(r):
			return ' '
		case unicode.Is(unicode.Cf, r) || r == unicode.ReplacementChar:
			return -1
		}
		return r
	}, s)
	return cut(strings.Join(strings.Fields(s), " "), maxLine)
}

// lines returns the entries as lines. If there are too many, the last one is kept, because it is
// statusCommand.
func lines(all []string) []string {
	if n := len(all); n > maxLines {
		all = append(slices.Clone(all[:maxLines-1]), all[n-1])
	}
	out := make([]string, 0, len(all))
	for _, s := range all {
		out = append(out, line(s))
	}
	return out
}

// cut returns the first characters of s, at most n.
func cut(s string, n int) string {
	if r := []rune(s); len(r) > n {
		return string(r[:n-1]) + "…"
	}
	return s
}
