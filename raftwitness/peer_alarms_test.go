package raftwitness

import (
	"fmt"
	"slices"
	"testing"

	"kineshim/internal/testenv"
	"kineshim/raftwitness/votertest"
)

// A voter knows which members are up, even without a leader. b is like an older version, which
// responds without alarm data.
func TestMembersAnswerAboutAlarms(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	c.secure(votertest.NewAuthority(t, c.ids["a"].ClusterID))
	c.nodes["a"].cfg.Alarms = func() []byte { return []byte(`{"able":true}`) }
	for _, name := range votertest.Names {
		c.start(name)
	}
	answers := func(when string, want ...string) {
		t.Helper()
		var got []string
		testenv.Until(t, fmt.Sprintf("%s: %q", when, want), func() bool {
			got = nil
			for _, a := range c.node("w").AskAlarms() {
				got = append(got, fmt.Sprintf("%s %s %v %s", a.Name, a.Role, a.Answered, a.Answer))
			}
			slices.Sort(got)
			return slices.Equal(got, want)
		})
	}
	answers("all run", `a data true {"able":true}`, "b data true ")
	c.stop("b")
	answers("b is down", `a data true {"able":true}`, "b data false ")
	c.stop("a")
	answers("both are down", "a data false ", "b data false ")
}
