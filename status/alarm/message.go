package alarm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"kineshim/internal/cli/abridge"
	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/status/incident"
)

// Message is what an operator gets. Its JSON is what plain webhooks and commands get.
type Message struct {
	Kind Kind `json:"kind"`
	// State is "wrong" (firing), "well" (resolved) or "news" (a past event).
	State    string `json:"state"`
	Headline string `json:"headline"`
	// Act means that an operator must do something, about this or another problem.
	Act bool     `json:"act"`
	Why []string `json:"why,omitempty"`
	Do  []string `json:"do,omitempty"`
	// Story tells what failed, what was done and what was down, once a problem or an outage is over.
	Story []string `json:"story,omitempty"`
	// Codes are the health checks that it is about; docs/recover/troubleshooting.md explains them.
	Codes []health.Code `json:"codes,omitempty"`
	// Since and Until are the incident's start and end.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// LeftOut is how many further incidents of this kind started and were resolved since the last
	// message.
	LeftOut int `json:"left_out,omitempty"`
	// Node is the sender.
	Node    string `json:"node"`
	Cluster string `json:"cluster,omitempty"`
	// Site is the cluster's name on a witness that has several. The headline then begins with it.
	Site string `json:"site,omitempty"`
	// Text is the whole message in human-readable form.
	Text string `json:"text"`

	// body is the part of Text below the headline.
	body string
	// unsure means that action may yet turn out to be required.
	unsure bool
}

// The values of Message.State.
const (
	stateFiring   = "wrong"
	stateResolved = "well"
	stateInfo     = "news"
)

// statusCommand is the last advice in every alarm.
const statusCommand = "to see the current state, on either server: sudo shimctl status"

// manualLocation follows the steps of a message that cites a page. Its reader may have only a phone.
const manualLocation = "manual: the servers' packages install docs/ in /usr/share/doc/kineshim"

func (t takeover) facts() Facts {
	return Facts{
		Headline: fmt.Sprintf("%s has taken over from %s.", t.to, t.from), Why: []string{t.why},
		Do: []string{fmt.Sprintf("wait: %s rejoins once its machine is running. You get another message if it is "+
			"switched off, or if automatic failover isn't armed again", t.from)},
	}
}

// compose creates the message about a condition. now is the current report.
func compose(k Kind, m condition, now health.Report) Message {
	msg := Message{Kind: k.sentAs(), State: stateFiring, Since: m.From, Until: m.Until}
	f := m.Facts
	f.Why, f.Do, f.Codes = slices.Clone(f.Why), slices.Clone(f.Do), slices.Clone(f.Codes)
	switch {
	case k == FailedOver, k == Damage && !m.Open && m.From.Equal(m.Until):
		msg.State, msg.Until = stateInfo, time.Time{}
	case !m.Open:
		msg.State, f = stateResolved, resolved(k, f, now)
		if m.Impact == health.ApplicationsDown {
			f.Headline = "Resolved: the applications are up again."
		}
	case m.OutageOver:
		f.Headline = "The applications are up again. " + f.Headline
	}
	if !m.Open && m.Impact == health.ApplicationsDown && now.Get(healthcode.PodsPending, "").Disabled {
		f.Headline = "Resolved: kineshim no longer watches the applications, which may still be down."
	}
	if k == FailedOver && (now.Armed() || slices.ContainsFunc(now, isSwitchedOff)) {
		f.Do = nil // it is back, or waiting won't bring it back
	}
	if k == FailedOver && now.Worst() == health.Unavailable && !healthcode.IsSiteUnreachable(now) {
		f.Headline = "There was a failover, but the datastore is unavailable now."
	}
	if !f.Act { // only the whole report can say that no action is required
		notDue := now.Problems().Where(func(c health.Condition) bool { return !healthcode.IsDue(c) })
		if names, _ := appstatus.DownApplications(notDue); len(names) > 0 {
			f.Why = append(f.Why, "not back yet, and you get an alarm if that lasts: "+strings.Join(names, ", "))
		}
		for _, c := range now.Problems() {
			if m.Open && slices.Contains(f.Codes, c.Code) || len(c.Applications) > 0 && !healthcode.IsDue(c) {
				continue
			}
			f.Why = append(f.Why, "still open: "+c.Summary)
			if healthcode.IsDue(c) {
				f.add(c)
			}
		}
		msg.unsure = now.Worst() != "" || slices.ContainsFunc(now, mayBeOutage)
	}
	closing := !m.Open || m.OutageOver
	if closing && (k == Workloads || k == NotArmed) {
		f.addRestores(now, m.From)
	}
	msg.Headline, msg.Why, msg.Do, msg.Codes, msg.Act = f.Headline, f.Why, append(f.Do, statusCommand), f.Codes, f.Act
	return msg
}

func mayBeOutage(c health.Condition) bool { return c.IsDoubtful() && c.Impact.IsOutage() }

// addStory adds the incidents that the message covers, and takes the times from its faults. Some kinds
// are about one member.
func (m *Message) addStory(faults incident.Log, member string, r *record.Record, now time.Time) {
	var own, whole incident.Incident
	for _, in := range faults.Incidents() {
		before := len(own)
		for _, f := range in {
			during := (f.IsOpen() || f.Until.After(m.Since)) && (m.Until.IsZero() || !f.IsOpen() && f.From.Before(m.Until))
			if during && Kind(healthcode.Lookup(f.Code).Alarm) == m.Kind && (m.Kind.isShared() || f.Subject == member) {
				own = append(own, f)
			}
		}
		if len(own) > before {
			whole = append(whole, in...)
		}
	}
	if len(own) == 0 {
		return
	}
	m.Story = whole.Since(own[0].From).Story(r, now)
	if !m.Until.IsZero() {
		m.Since, m.Until = own.Period()
	}
}

func isSwitchedOff(c health.Condition) bool {
	return c.Code == healthcode.ServerSwitchedOff && c.NeedsAction()
}

// resolved returns the texts of a resolution, from those of the problem.
func resolved(k Kind, problem Facts, now health.Report) Facts {
	f := Facts{Codes: problem.Codes}
	failover := now.Get(health.FailoverNotArmed, "")
	switch k {
	case NobodyServes:
		f.Headline = strings.TrimSpace("The datastore is available again. " + failover.Summary)
		if failover.Fails() { // it is listed as still open
			f.Headline = "The datastore is available again."
		}
	case siteUnreachable:
		f.Headline = "The site is reachable again."
	case NotArmed:
		f.Headline = strings.TrimSpace("Resolved: " + failover.Summary)
	case Damage:
		if slices.Contains(problem.Codes, healthcode.DataRepaired) {
			return problem
		}
		f.Headline, f.Act = "The data is no longer damaged, but the disk needs checking.", true
		f.Do = []string{cmp.Or(problem.Afterwards, "check the disk with dmesg and smartctl")} // 0.7.0 stores none
	case LostWrites:
		f.Headline = "An operator has discarded the saved lost writes."
		if slices.Equal(problem.Codes, []health.Code{healthcode.ClusterSplit}) {
			f.Headline = "The cluster is no longer split. A replaced server lists its lost writes when it has joined."
		}
		if slices.Equal(problem.Codes, []health.Code{healthcode.VolumeRecovered}) {
			f.Headline = "The recovery is no longer reported. The lost server's files stay until you delete them."
		}
	case Backup:
		f.Headline = "Resolved: the backup no longer needs attention."
		if slices.Equal(problem.Codes, []health.Code{healthcode.VolumeRecoveryLapsed}) {
			f.Headline = "Resolved: the automatic recovery no longer needs attention."
		}
	case Disk:
		f.Headline = "The disk is writable and has free space again."
	case Certificate:
		f.Headline = "The certificate has been renewed."
	default:
		f.Headline = "Resolved. This is no longer the case: " + problem.Headline
		if slices.Contains(problem.Codes, healthcode.ServerSwitchedOff) {
			f.Headline = "Resolved: the server that was switched off is running again."
		}
	}
	return f
}

const (
	// maxLine and maxLines limit a message's texts, in characters and entries. Discord has the
	// lowest limit of all services, 2000 characters.
	maxLine, maxLines = 300, 12
	// maxText limits Message.Text, in characters.
	maxText = 1800
)

// finish cleans the texts, which contain names and errors from elsewhere, and writes Text.
func (m *Message) finish() {
	if m.Site != "" {
		m.Headline = m.Site + ": " + m.Headline
	}
	m.Headline, m.Why, m.Do = line(m.Headline), lines(m.Why), lines(m.Do)
	for i := range m.Story {
		m.Story[i] = line(m.Story[i])
	}

	// A text that is too long loses its story first, and then reasons, so that commands stay whole.
	short, head := *m, m.Headline+"\n\n"
	maxBody := maxText - utf8.RuneCountInString(head)
	tooLong := func() bool { return utf8.RuneCountInString(short.writeBody()) > maxBody }
	for n := len(m.Story) - 1; n >= 0 && tooLong(); n-- {
		short.Story = append(slices.Clone(m.Story[:n]), "…")
	}
	for n := len(m.Why) - 1; n >= 1 && tooLong(); n-- {
		short.Why = abridge.List(m.Why, n+1)
	}
	m.body = cut(short.writeBody(), maxBody)
	m.Text = head + m.body
}

func (m *Message) writeBody() string {
	var b strings.Builder
	switch {
	case m.Kind == Trial:
	case m.Act:
		b.WriteString("Action is required.\n")
	case m.unsure:
		b.WriteString("It is not known yet whether action is required.\n")
	default:
		b.WriteString("No action is required.\n")
	}
	for _, why := range m.Why {
		b.WriteString("why: " + why + "\n")
	}
	for _, do := range m.Do {
		b.WriteString("do: " + do + "\n")
	}
	if slices.ContainsFunc(slices.Concat(m.Why, m.Do), health.CitesManual) {
		b.WriteString(manualLocation + "\n")
	}
	for _, event := range m.Story {
		b.WriteString(event + "\n")
	}
	for _, code := range m.Codes {
		b.WriteString("code: " + line(string(code)) + "\n")
	}
	b.WriteString("\n")
	switch {
	case m.State == stateInfo && !m.Since.IsZero() && m.Until.IsZero():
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
	return b.String()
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

// lines returns at most maxLines of the entries as lines. statusCommand is kept, because it shows the others.
func lines(all []string) []string {
	if n := len(all); n > maxLines && all[n-1] == statusCommand {
		all = append(abridge.List(all[:n-1], maxLines-1), statusCommand)
	}
	all = abridge.List(all, maxLines)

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
