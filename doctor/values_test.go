package doctor

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/finding"
	"kineshim/internal/health"
)

func TestRun_ReportsWhatCheckRefusesAndContinues(t *testing.T) {
	n := newNode(t)
	doctortest.WriteFile(t, n.path, doctortest.Config(n.cfg.DataDir)+"native: {max_txn_ops: 1.024}\naccept_plain_text:\n"+
		"http_listen: 127.0.0,1:8008\ncontrol_listen: 192.168.1.99:2382\nalarms: {command: [/none/notify]}\n"+
		"vips: [{address: 192.168.1.255/24}]\n")
	probes := fakeProbes(n)
	probes.Ports = fakePorts{"192.168.1.99:0": syscall.EADDRNOTAVAIL}
	r := Run(t.Context(), n.path, probes)
	for _, want := range []string{
		"1.024 is read as 1", "accept_plain_text: has no value", "is neither an IP address", "alarms.command: ",
		"192.168.1.99 is not an address of this machine", "is the broadcast address",
	} {
		others := func(f health.Condition) bool {
			return finding.LevelOf(f) != finding.Fail || !strings.Contains(finding.Text(f), want)
		}
		if found := slices.DeleteFunc(slices.Clone(r.Findings), others); len(found) != 1 {
			t.Errorf("%q: want one failure, got %v", want, found)
		}
	}
	if !slices.ContainsFunc(r.Findings, func(f health.Condition) bool { return f.Get(finding.Check) == diskCheck }) {
		t.Error("the other checks didn't run")
	}
}
