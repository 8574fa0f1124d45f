package k3scmd

import (
	"testing"

	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
	"kineshim/testkit/k3stest"
)

func TestK3sConfigure_OnlyARehearsalRunsNoPods(t *testing.T) {
	for rehearsal, prints := range map[bool]string{true: "Wrote", false: "node.kubernetes.io/out-of-service"} {
		m := newK3sMachine(t, map[string]string{k3sconfig.DefaultFile: "disable-agent: false"})
		k3stest.Must(t, k3ssetup.Settings{Server: "old", Rehearsal: rehearsal}.Save(m.cfg.DataDir))

		m.expect(exitcode.OK, prints, configuring(runningK3s(t, "rotated", "agents"), "rotated"))
		if got := k3ssetup.RunsNoPods(m.host().K3s); got != rehearsal {
			t.Errorf("rehearsal: %v, but k3s runs no pods: %v", rehearsal, got)
		}
	}
}
