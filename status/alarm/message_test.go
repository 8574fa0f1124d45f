package alarm

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"kineshim/internal/health"
)

// The messages between voters are short, whatever the texts are.
func TestAnswer_TruncatesLongTexts(t *testing.T) {
	for _, c := range []struct {
		name              string
		headline, why, do string
		lines             int
		wantWhy, wantDo   bool
		wantHeadline      bool
	}{
		{"usual texts", "a serves", "w is not reachable", "check w", 1, true, true, true},
		{"many lines", "a serves", strings.Repeat("why ", 50), strings.Repeat("do ", 50), 20, true, true, true},
		{"one endless line", strings.Repeat("<ü>", 5000), "", "", 0, false, false, false},
	} {
		a := Answer{Able: true, Journal: "0123456789abcdef",
			Handling: kinds, Cluster: &health.Brief{Serving: true, Headline: c.headline}}
		for range c.lines {
			a.Cluster.Why, a.Cluster.Do = append(a.Cluster.Why, c.why), append(a.Cluster.Do, c.do)
		}
		for _, k := range kinds {
			if k.isShared() {
				a.Reported = append(a.Reported, span{k, anyTime, anyTime, health.ApplicationsDown})
			}
		}
		var got Answer
		b := a.encode()
		if err := json.Unmarshal(b, &got); err != nil || len(b) > maxAnswer {
			t.Errorf("%s: %d bytes, %v", c.name, len(b), err)
		}
		if got.Cluster == nil || !got.Cluster.Serving || len(got.Reported) != len(a.Reported) ||
			len(a.Cluster.Why) != c.lines ||
			(len(got.Cluster.Why) > 0) != c.wantWhy || (len(got.Cluster.Do) > 0) != c.wantDo ||
			(got.Cluster.Headline != "") != c.wantHeadline {
			t.Errorf("%s: %s", c.name, b)
		}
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
