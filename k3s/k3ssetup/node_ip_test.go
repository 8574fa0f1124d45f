package k3ssetup

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
	"kineshim/testkit/testenv"
)

var nodeIPLine = regexp.MustCompile(`set "(node-ip: .*?)"`)

func TestNodeIP_WhileThePrefixChanges(t *testing.T) {
	const (
		dualStack = "cluster-cidr: 10.42.0.0/16,fd00:42::/56\n"
		dynamic   = " dev eth0 nodad valid_lft 600 preferred_lft 300"
	)
	testenv.PrivateNetwork(t, twoLinks+"ip address add fd99::1/64 dev lte0 nodad")
	root, cfg := t.TempDir(), nodeAt(t, "192.168.1.10", withVIP)

	address := func(args string) {
		t.Helper()
		if out, err := exec.Command("ip", strings.Fields("address "+args)...).CombinedOutput(); err != nil {
			t.Fatalf("ip address %s: %v, %s", args, err, out)
		}
	}
	configure := func(wantIP string, wantWarnings ...string) string {
		t.Helper()
		k := inspect(t, root)
		var warnings []string
		WarnOfNodeIP(cfg, k, func(text string) { warnings = append(warnings, text) })
		d, err := NewDropIn(cfg, k, NewTokens())
		k3stest.Must(t, err)
		_, err = d.Write(k)
		k3stest.Must(t, err)

		if got := inspect(t, root).Setting("node-ip"); got != wantIP || len(warnings) != len(wantWarnings) {
			t.Fatalf("node-ip is %s, with %q; want %s, with %q", got, warnings, wantIP, wantWarnings)
		}
		for i, want := range wantWarnings {
			if !strings.Contains(warnings[i], want) {
				t.Errorf("got %q, want %q", warnings[i], want)
			}
		}
		return strings.Join(warnings, "\n")
	}
	requireStale := func(want string) {
		t.Helper()
		if got, err := StaleNodeIP(inspect(t, root)); got != want || err != nil {
			t.Fatalf("StaleNodeIP() = %q, %v; want %q", got, err, want)
		}
	}

	// Neither an IPv4 lease nor an unused prefix is worth a warning.
	address("add 2001:db8:1::10/64" + dynamic)
	configure("192.168.1.10")

	// The other server's ranges need IPv6, and only the provider's prefix is there.
	var inherited string
	k3stest.Must(t, Inherit(cfg, inspect(t, root), map[string]string{"cluster-cidr": "10.42.0.0/16,fd00:42::/56"},
		func(text string) { inherited += text }))
	if !strings.Contains(inherited, "to 192.168.1.10,2001:db8:1::10") || !strings.Contains(inherited, "may change") {
		t.Errorf("Inherit warns %q, want the change and its risk", inherited)
	}
	configure("192.168.1.10,2001:db8:1::10", "give eth0 a static ADDRESS")

	// After a reconnect, the router's ULA is the best.
	address("add fd12::a/64" + dynamic)
	address("del 2001:db8:1::10/64 dev eth0")
	address("add 2001:db8:2::10/64" + dynamic)
	requireStale("2001:db8:1::10")
	configure("192.168.1.10,fd12::a", "changes from 192.168.1.10,2001:db8:1::10", "reset or replaced")
	requireStale("")

	// A better address is only suggested.
	address("add fd34::10/64 dev eth0 nodad")
	line := nodeIPLine.FindStringSubmatch(configure("192.168.1.10,fd12::a", "may change"))[1]
	k3stest.WriteFiles(t, root, map[string]string{k3sconfig.DefaultFile: dualStack + line})
	configure("192.168.1.10,fd34::10")

	// A new choice takes it, although the kernel lists another one first.
	address("add 2001:db8:3::10/64" + dynamic)
	k3stest.WriteFiles(t, root, map[string]string{k3sconfig.DefaultFile: dualStack})
	configure("192.168.1.10,fd34::10")
}
