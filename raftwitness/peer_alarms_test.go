package raftwitness

import (
	"fmt"
	"slices"
	"testing"

	"kineshim/internal/record"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// A voter knows which members are up, even without a leader. b is like an older version, which
// responds without alarm data.
func TestMembersAnswerAboutAlarms(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	c.secure(votertest.NewAuthority(t, c.ids["a"].ClusterID))
	c.nodes["a"].cfg.Alarms = func() []byte { return []byte(`{"able":true}`) }
	c.nodes["a"].cfg.Report = func(known string) []byte { return make([]byte, 3000*len(known)) } // longer than a reply
	for _, name := range votertest.Names {
		c.start(name)
	}
	answers := func(when string, want ...string) {
		t.Helper()
		var got []string
		testenv.Until(t, fmt.Sprintf("%s: %q", when, want), func() bool {
			got = nil
			for _, a := range c.node("w").SideChannel().AskAlarms(func(record.Member) string { return "abc" }) {
				got = append(got, fmt.Sprintf("%s %s %v %d %s", a.Name, a.Role, a.Answered, len(a.Report), a.Answer))
			}
			slices.Sort(got)
			return slices.Equal(got, want)
		})
	}
	answers("all run", `a data true 9000 {"able":true}`, "b data true 0 ")
	c.stop("b")
	answers("b is down", `a data true 9000 {"able":true}`, "b data false 0 ")
	c.stop("a")
	answers("both are down", "a data false 0 ", "b data false 0 ")
}

func TestReportIsWithheldFromReplacedMember(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	c.nodes["a"].cfg.Report = func(string) []byte { return []byte("[]") }
	c.start("a")
	query := transport.AskAlarms{Report: true}
	a := c.node("a").SideChannel()
	if a.reportFor(c.ids["w"].ServerID, query) == nil || a.reportFor("w-replaced", query) != nil {
		t.Error("only voters may get the report")
	}
}
