package site

import (
	"testing"

	"kineshim/internal/health/healthcode"
)

// followingUFWAdvice wraps a command, so that each ufw command that it prints runs at once, as in a
// second terminal.
func followingUFWAdvice(command string) string {
	return "{ " + command + `; } 2>&1 | while IFS= read -r line; do
		echo "$line"
		if [[ $line =~ ^\ +ufw\  ]]; then sh -c "$line" </dev/null >/dev/null; fi
	done`
}

// inPod runs one of the host's programs in the network of its pod of the application.
const inPod = "nsenter --net --target $(pgrep --oldest --full '^/bin/busybox httpd') "

// requirePodReachesAPI uses the Service kubernetes, as pods do. It also tries each running server,
// because a retry would hide that only one of the Service's endpoints works.
func (h *Host) requirePodReachesAPI() {
	h.site.t.Helper()
	addresses := []string{"10.43.0.1"}
	for _, server := range h.site.Servers() {
		if server.isOn() {
			addresses = append(addresses, server.Address+":6443")
		}
	}

	for _, address := range addresses {
		h.Until(inPod+"k3s kubectl --request-timeout 3s --server https://"+address+" get secret shop", "Opaque")
	}
}

// requireFirewallBlocks proves that ufw is in effect: without it, the connection would be refused.
func (h *Host) requireFirewallBlocks() {
	h.site.t.Helper()
	const curlTimedOut = "28"
	out, err := h.site.Laptop("curl -s --noproxy '*' --max-time 1 http://" + h.Address + ":9 || echo $?")
	h.site.must(err)
	h.site.must(contains(out, []string{curlTimedOut}))
}

// The user opens nothing but what init and join print.
func TestFirewall_QuickstartAndPowerCutWithUFW(t *testing.T) {
	s, page := New(t, WithPostgres), ReadPage(t, quickstartPage)
	// The kernel's log belongs to the machine that runs the test.
	const enableUFW = aptInstall + "ufw >/dev/null; ufw logging off; ufw --force enable"
	Wait(s.Node1.Start(enableUFW), s.Node2.Start(enableUFW), s.Witness.Start(enableUFW))
	s.RecordNetworks(s.members()...)
	s.InstallPackages()

	joins := JoinCommands(s.Node1.Run(followingUFWAdvice(page.Command("kineshim init"))))
	if len(joins) != 2 {
		t.Fatalf("init has printed %d join commands, not 2", len(joins))
	}
	Wait(s.Node2.Start(followingUFWAdvice(joins[0])), s.Witness.Start(followingUFWAdvice(joins[1])))
	s.Node2.RequireArmed()

	for _, h := range s.Servers() {
		h.Run(page.Command("install-command |"))
	}
	s.AwaitNodes(s.Servers()...)
	s.Node1.Deploy()
	l := newLaptop(s, s.Node2.Run(page.Command("k3s kubeconfig"), VIP))

	var written []string
	requireWorks := func(after string, servers ...*Host) {
		t.Helper()
		l.writes(&written)
		for _, h := range servers {
			h.CheckApplication()
			h.requirePodReachesAPI()
			h.requireFirewallBlocks()
		}
		s.Witness.requireFirewallBlocks()
		s.RequireNetworksUnchanged(after)
	}
	requireWorks("the installation", s.Servers()...)
	for _, h := range s.Servers() {
		h.Run(page.Command("shimctl doctor"))
	}

	primary, standby := s.Primary()
	primary.PowerOff()
	requireWorks("a power cut", standby)
	standby.AwaitStatus("no application is down", func(st Status) bool {
		return !st.Conditions.Get(healthcode.PodsPinned, "").Fails()
	})

	s.PowerOn(primary)
	standby.Run("shimctl wait")
	s.AwaitNodes(primary)
	requireWorks("a boot", primary)
	standby.Run("shimctl status")
}
