package alarm

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"kineshim/internal/health"
)

// The messages between voters are short, but an answer must keep all that decides who sends an alarm.
func TestAnswer_EveryKindFits(t *testing.T) {
	a := Answer{Able: true, Journal: "0123456789abcdef", Handling: kinds, Cluster: &ClusterState{Serving: true}}
	for _, k := range kinds {
		if k.isShared() {
			a.Reported = append(a.Reported, span{k, anyTime, anyTime, health.ApplicationsDown})
		}
	}

	var got Answer
	b := a.encode()
	if err := json.Unmarshal(b, &got); err != nil || len(b) > maxAnswer {
		t.Fatalf("encode() returns %d bytes, %v; want at most %d", len(b), err, maxAnswer)
	}
	if got.Cluster == nil || !got.Cluster.Serving || len(got.Reported) != len(a.Reported) {
		t.Errorf("encode() = %s; want the cluster's state and %d incidents", b, len(a.Reported))
	}
}

// Texts from elsewhere stay on their line, whatever they contain.
func FuzzMessage(f *testing.F) {
	f.Add("DATASTORE UNAVAILABLE\r\nBcc: x", "\x1b[2J\u202e\xff", "\u2028")
	f.Fuzz(func(t *testing.T, headline, why, node string) {
		texts := Facts{Headline: headline, Why: []string{why, why}, Do: []string{why}}
		m := compose(NotArmed, condition{Open: true, Facts: texts}, nil)
		m.Node = node
		m.finish()
		for _, s := range append([]string{m.Headline}, m.Why...) {
			if strings.ContainsAny(s, "\r\n\x1b\u2028\u202e\x00") || !utf8.ValidString(s) ||
				utf8.RuneCountInString(s) > maxLine {
				t.Errorf("%q", s)
			}
		}
		if n := utf8.RuneCountInString(m.Text); n > maxText {
			t.Errorf("%d characters", n)
		}
	})
}

func TestMessage_SaysWhereACitedPageIs(t *testing.T) {
	for step, want := range map[string]bool{"see docs/recover/emergency.md": true, "check the cable": false} {
		m := Message{Do: []string{step}}
		m.finish()

		if strings.Contains(m.Text, "/usr/share/doc/kineshim") != want || !strings.Contains(m.Text, "do: "+step+"\n") {
			t.Errorf("text = %q, want the step unchanged, and the manual's directory: %v", m.Text, want)
		}
	}
}

func TestMessage_MarkAndPriorityAgreeWithFirstLine(t *testing.T) {
	for _, state := range []string{stateFiring, stateResolved, stateInfo} {
		for _, m := range []Message{{}, {Act: true}, {unsure: true}, {Act: true, unsure: true}} {
			m.State = state
			m.finish()
			mustAct := strings.Contains(m.Text, "\nAction is required.")
			isOver := strings.Contains(m.Text, "\nNo action is required.") && state != stateFiring

			mark, isUrgent := tag(m), priority(m, ntfyDefault, ntfyUrgent) == ntfyUrgent
			if isUrgent != mustAct || (mark == "warning") != mustAct || (mark == "white_check_mark") != isOver {
				t.Errorf("state %s: mark %s, urgent: %v, but the text is %q", state, mark, isUrgent, m.Text)
			}
		}
	}
}
