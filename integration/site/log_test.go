package site

import (
	"strings"
	"testing"
)

// Only failures are warnings in the journal, and the history tells planned changes apart.
func TestLog_WarnsOnlyOfFailures(t *testing.T) {
	warnings := ReadPage(t, "docs/reference/programs.md").Command("journalctl -p warning") + " --quiet --output cat"
	s := New(t, WithPostgres)
	s.InstallPackages()
	s.CreateCluster("--vip " + VIP)
	quiet := func(after string) {
		t.Helper()
		s.Primary()
		for _, h := range []*Host{s.Node1, s.Node2, s.Witness} {
			for line := range strings.Lines(h.Run(warnings)) {
				// The lab's hosts may not raise resource limits.
				if !strings.Contains(line, "scheduling priority") && !strings.Contains(line, "limit of open files") {
					t.Errorf("after %s, %s warns: %s", after, h.Name, line)
				}
			}
		}
	}
	quiet("the first start")
	s.Node1.Run("shimctl promote node2 && shimctl wait")
	s.Node2.Run("systemctl restart kineshim && shimctl wait")
	s.Witness.Run("systemctl restart raftwitness")
	s.Primary()
	s.Node1.Reboot("reboot")
	s.Primary()
	s.Witness.Reboot("reboot")
	quiet("restarts and reboots")
	s.Node1.Run("shimctl history", "switchover: shimctl promote, by root", "switchover: kineshim on node2 was restarted",
		"switchover: node1 was rebooted")
	if out := s.Node1.Run("journalctl -u kineshim --output cat"); strings.Contains(out, "<6>") ||
		!strings.Contains(out, `level=INFO msg="starting kineshim"`) {
		t.Error("the journal doesn't have the documented format")
	}

	s.Node1.Run("kill -KILL $(pgrep -P $(head -1 /var/lib/kineshim/pgdata/postmaster.pid) -f checkpointer)")
	s.Node1.Until(warnings, "PostgreSQL reports a fault", "was terminated by signal 9")
	s.Primary()
	s.Node2.Run("systemctl kill --kill-who=main --signal=KILL kineshim")
	for _, h := range []*Host{s.Node1, s.Witness} {
		h.Until(warnings, "level=WARN msg=failover ", " from=node2 to=node1")
	}
	s.Node2.Until("journalctl -u kineshim -p info..info --output cat", "deathwatch=node2")

	s.Node2.Run("echo 'nodes: 2' >>/etc/kineshim/kineshim.yaml; systemctl restart kineshim || true")
	s.Node2.Until("journalctl -u kineshim -p err", "nodes")
}
