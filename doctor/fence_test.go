package doctor

import (
	"fmt"
	"os"
	"testing"

	"kineshim/doctor/doctortest"
)

func TestCheckSwitches(t *testing.T) {
	user := kineshim
	if os.Geteuid() != 0 {
		user.UID = os.Geteuid()
	}
	const on, off = "echo Status: ON", "echo Status: OFF; exit 2"
	for _, c := range []struct {
		server, agent string
		reachable     bool
		want          string
	}{
		{"b", on, true, "ok b's switch answers, and is on"},
		{"b", off, false, "warn b's switch is off // shimctl node on b"},
		{"b", off, true, "FAIL reports off, but b is running // run twice"},
		{"a", off, false, "FAIL reports off, but a is running // run twice"},
		{"b", "exit 2", true, "FAIL no valid state // docs/set-up/fencing.md"},
	} {
		agent := fmt.Sprintf(`[ "$(cat) $(id -u)" = "action=status %d" ] || exit 9; %s`, user.UID, c.agent)
		n := newNode(t, fmt.Sprintf("workloads: {fence: {%s: {command: [/bin/sh, -c, %q]}}}", c.server, agent))
		n.user.User, n.status = user, runningStatus()
		n.status.Nodes[1].Reachable = c.reachable
		doctortest.Expect(t, n.checkSwitches(t.Context(), doctortest.Files{}), c.want)
	}
}

func TestCheckSwitches_RunsNothingWithMoreRightsThanTheService(t *testing.T) {
	n := newNode(t, "workloads: {fence: {b: {command: [/bin/false], options_file: /etc/private}}}")
	n.user.UID = max(os.Geteuid(), 1)
	doctortest.Expect(t, n.checkSwitches(t.Context(), doctortest.Files{"/etc/private": {Mode: 0o600}}),
		"FAIL the service can't read /etc/private")
	n.user = serviceUser{}
	doctortest.Expect(t, n.checkSwitches(t.Context(), doctortest.Files{}), "warn was not checked // as root")
}
