package site

import (
	"testing"
	"time"
)

func TestDNS_SurvivesAPowerCut(t *testing.T) {
	const maxOutage = 10 * time.Second // a resolver's default: two attempts of 5 s
	page := ReadSection(t, "docs/reference/address-recipes.md", "DNS for your network")
	s := New(t, WithPostgres)
	s.RecordNetworks(s.Servers()...)
	s.InstallPackages()
	s.CreateCluster("--vip " + VIP)
	client := s.Witness
	Wait(s.Node1.Start(page.Block("bind-dynamic")), s.Node2.Start(page.Block("bind-dynamic")),
		client.Start("apt-get install -y -qq --no-install-recommends bind9-dnsutils &>/dev/null"))
	resolvesAfter := func(event string) {
		t.Helper()
		began := time.Now()
		client.until(page.Command("dig") + " +time=1 +tries=1 | grep -x " + VIP)
		took := time.Since(began)
		if s.Logf("names resolve %.1f s after %s", took.Seconds(), event); took > maxOutage {
			t.Errorf("the limit is %v", maxOutage)
		}
		client.Run("dig +short @"+VIP+" example.com", internetAddress)
		client.Run("dig +short +tcp @"+VIP+" wiki.apps.home.arpa", VIP)
		client.Run("dig @"+VIP+" wiki.apps.home.arpa AAAA", "status: NOERROR", "ANSWER: 0")
	}
	resolvesAfter("the installation")
	client.Run("! dig +short +time=1 +tries=1 @" + s.Node1.Address + " example.com")

	// The second round needs a dnsmasq that has booted without the address.
	for range 2 {
		primary, _ := s.Primary()
		primary.PowerOff()
		resolvesAfter("a power cut of " + primary.Name)
		s.PowerOn(primary)
	}

	primary, _ := s.Primary()
	primary.Run("systemctl kill -s KILL dnsmasq")
	resolvesAfter("a crash of dnsmasq")
	s.RequireNetworksUnchanged("the failovers of dnsmasq")
	page.RequireAllUsed()
}
