package k3sdata

import (
	"strings"
	"testing"

	"kineshim/testkit/k3stest"
)

// clusterAt returns a cluster with the first few of node1, node2 and agent.
func clusterAt(versions ...string) *Cluster {
	names, roles := []string{"node1", "node2", "agent"}, []string{"control-plane", "control-plane", "worker"}
	c := &Cluster{}
	for i, version := range versions {
		c.Add(nodesPrefix+names[i], k3stest.NodeAt(roles[i], version), 1)
	}
	return c
}

func TestCheckServerUpgrade_AllCombinations(t *testing.T) {
	ascending := []struct {
		name  string
		minor int
	}{
		{"v1.33.12+k3s1", 33}, {"v1.34.9-rc2+k3s1", 34}, {"v1.34.9-rc10+k3s1", 34}, {"v1.34.9+k3s1", 34},
		{"v1.34.9-rc1+k3s2", 34}, {"v1.34.9+k3s2", 34}, {"v1.34.10+k3s1", 34}, {"v1.35.0+k3s1", 35},
		{"v1.36.0+k3s1", 36}, {"v2.0.0+k3s1", 1000},
	}
	for i, own := range ascending {
		for _, other := range ascending {
			for j, target := range ascending {
				want := j >= i && target.minor <= min(own.minor, other.minor)+1
				if err := clusterAt(own.name, other.name).CheckServerUpgrade("node1", target.name); (err == nil) != want {
					t.Errorf("%s to %s, beside %s: %v; want allowed = %v", own.name, target.name, other.name, err, want)
				}
			}
		}
	}
}

func TestCheckUpgrade_UnknownVersionsAndAgents(t *testing.T) {
	const old, next = "v1.34.1+k3s1", "v1.35.0+k3s1"
	server := func(versions ...string) error { return clusterAt(versions...).CheckServerUpgrade("node1", next) }

	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"no k3s":               {server(), "omit --version"},
		"own unknown":          {server("v1.34.1; true", old), "on this server is unknown"},
		"other unknown":        {server(old, ""), "on node2 is unknown"},
		"other has no Node":    {server(old), "has no Node"},
		"agent three behind":   {server(old, old, "v1.32.0+k3s1"), ""},
		"agent four behind":    {server(old, old, "v1.31.9+k3s1"), "while agent runs"},
		"agent after servers":  {clusterAt(next, next, old).CheckAgentUpgrade(next), ""},
		"agent before servers": {clusterAt(next, old, old).CheckAgentUpgrade(next), "node2 runs"},
		"agent downgraded":     {clusterAt(next, next, next).CheckAgentUpgrade(old), "downgrade"},
	} {
		refused := c.err != nil
		if refused != (c.want != "") || (refused && !strings.Contains(c.err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, c.err, c.want)
		}
	}
}
