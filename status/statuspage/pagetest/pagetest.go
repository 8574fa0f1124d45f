// Package pagetest checks that the parts of a status page agree. It reads only what the page shows.
package pagetest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kineshim/status/overview"
	"kineshim/status/statuspage"
)

// Checker applies the rules to many pages.
type Checker struct {
	t *testing.T
	// applied has the rules whose premise has held.
	applied map[string]bool
	// page describes the page that is being checked.
	page func() string
}

// New returns a Checker that fails t at the first contradiction.
func New(t *testing.T) *Checker { return &Checker{t: t, applied: map[string]bool{}} }

// Check applies all rules to a page. state says how it came about.
func (k *Checker) Check(state any, c statuspage.Cluster, history []statuspage.Entry) {
	k.page = func() string {
		return fmt.Sprintf("state: %+v\noverview: %+v\nhistory: %+v", state, c.Overview, history)
	}

	k.headline(c.Overview)
	k.machines(c.Overview)
	k.history(c, history)
}

// Applied fails the test unless the premise of each of these rules has held for some page.
func (k *Checker) Applied(rules ...string) {
	k.t.Helper()
	for _, rule := range rules {
		if !k.applied[rule] {
			k.t.Errorf("never applied: %s", rule)
		}
	}
}

func (k *Checker) implies(rule string, premise, conclusion bool) {
	k.t.Helper()
	k.applied[rule] = k.applied[rule] || premise
	if premise && !conclusion {
		k.t.Fatalf("broken rule: %s\n%s", rule, k.page())
	}
}

var (
	outageHeadline = regexp.MustCompile(`UNAVAILABLE|UNREACHABLE|STALLED|ARE DOWN`)
	presentTense   = regexp.MustCompile(`\b(is|are|has|have)\b`)
)

func (k *Checker) headline(o overview.Overview) {
	armed, disarmed := strings.Contains(o.Headline, "is armed"), strings.Contains(o.Headline, "NOT ARMED")
	k.implies("an outage is red", outageHeadline.MatchString(o.Headline), o.State == overview.Bad)
	k.implies("failover confirms armed", armed, strings.Contains(o.Failover.Text, "is armed"))
	k.implies("failover confirms not armed", disarmed, strings.Contains(o.Failover.Text, "NOT ARMED"))

	for _, cell := range []overview.Cell{o.Backup, o.Alarms} {
		k.implies("there is something above", strings.Contains(cell.Text, "see above"), len(o.Causes)+len(o.Notices) > 0)
	}
}

func (k *Checker) machines(o overview.Overview) {
	forecast := fmt.Sprint(o.IfLost)
	noDatastore := strings.Contains(o.Headline, "UNAVAILABLE")

	for _, m := range o.Machines {
		label := m.Datastore.Text
		takesOver := strings.Contains(forecast, m.Name+" takes over")

		k.implies("no server is green without a datastore", noDatastore && m.Role != "witness",
			m.Datastore.State != overview.Good)
		k.implies("only the primary serves", label == "serving", strings.HasPrefix(o.Failover.Text, m.Name+" is the primary"))
		k.implies("in sync lacks no writes", label == "in sync", !strings.Contains(forecast, "latest writes"))
		k.implies("an unfit standby doesn't take over",
			slices.Contains([]string{"not in sync", "no takeover", "unreachable"}, label), !takesOver)
		k.implies("a lost machine has no forecast", label == "unreachable",
			!slices.ContainsFunc(o.IfLost, func(f overview.Outcome) bool { return f.Machine == m.Name }))
	}
}

func (k *Checker) history(c statuspage.Cluster, history []statuspage.Entry) {
	isCurrent := func(e statuspage.Entry) bool { return e.Outage == statuspage.OutageCurrent }
	outage := outageHeadline.MatchString(c.Overview.Headline)

	k.implies("an outage leads the history", outage, len(history) > 0 && isCurrent(history[0]))
	k.implies("an outage has one start", outage,
		slices.ContainsFunc(history, func(e statuspage.Entry) bool { return isCurrent(e) && e.At == c.Since }))

	for _, e := range history {
		isPast := e.Outage == "" || e.Outage == statuspage.OutageOver
		k.implies("a current outage is red", isCurrent(e), c.State == overview.Bad)
		k.implies("the past is in the past tense", isPast, !presentTense.MatchString(e.Title))
		k.implies("only the table says who is in sync", true, !strings.Contains(fmt.Sprint(e.Title, e.Phases), "sync"))
	}
}
