package site

import (
	"strings"
	"testing"
)

// The cluster starts without a virtual address, alarms or applications, and gets them without a
// restart.
func TestSettings(t *testing.T) {
	s := New(t, WithPostgres)
	s.InstallPackages()
	s.CreateCluster("")
	primary, standby := s.Primary()
	const mainPID = "systemctl show --value -p MainPID kineshim raftwitness"
	pids := map[*Host]string{}
	for _, h := range []*Host{primary, standby, s.Witness} {
		pids[h] = h.Run(mainPID)
	}

	configuration := ReadPage(t, "docs/reference/configuration.md")
	checkReload(t, configuration, primary, "kineshim", standby)
	checkReload(t, configuration, s.Witness, "raftwitness", standby)
	primary.Run(configuration.Command("--check"), "the configuration is valid")
	standby.Run(configuration.Command("config set <<"), "Changed alarms.", "witness: up to date")
	primary.Run(`printf '#!/bin/sh\nsed -i s/10m0s/20m/ $1\n' | install /dev/stdin /usr/local/bin/editor`)
	primary.Run(configuration.Block("config edit"), "not_armed_after: 10m", "Changed alarms.\n  "+primary.Name)
	standby.Run("shimctl config get", "not_armed_after: 20m")
	standby.Run("shimctl config unset alarms && shimctl config get", "There are no cluster settings")
	configuration.RequireAllUsed()

	checkAlarms(t, s, standby)

	standby.Run(ReadPage(t, "docs/set-up/address.md").Command("config set <<"), "Changed apiserver, vip_etcd, vips.")
	primary.Until("ip -brief address", VIP)
	const etcdOnVIP = "cd /var/lib/kineshim/clients && curl -sf -m 5 --cacert ca.crt --cert k3s.crt --key k3s.key " +
		"https://" + VIP + ":2379/health"
	standby.Until(etcdOnVIP, "true")
	standby.Run("ss -Hltn", ":7443")
	standby.Run(`! echo 'vips: [{address: 10.9.9.9}]' | shimctl config set`, "nothing was changed", "no subnet")

	primary.Run("echo 'vips: [{address: "+VIP+"}, {address: 192.168.1.51}]' | shimctl config set",
		"node1: up to date", "node2: up to date")
	standby.Until(strings.Replace(etcdOnVIP, VIP, "192.168.1.51", 1), "true")
	primary.Run("! journalctl -u kineshim | grep 'address has left'")

	applications := ReadSection(t, "docs/set-up/applications.md", "Settings")
	standby.Run(applications.Block("shop.password"), "Changed applications.")
	psql := "PGPASSWORD=$(cat /etc/kineshim/shop.password) " + applications.Command("psql")
	standby.Run(psql+" -c 'CREATE TABLE sold AS SELECT 4711'", "SELECT 1")
	applications.RequireAllUsed("sslmode=verify-full") // it needs the user's own CA
	s.Witness.Run("! grep -r shop /var/lib/raftwitness/*/settings")

	for h, pid := range pids {
		if now := h.Run(mainPID); now != pid {
			t.Errorf("the service on %s has restarted", h.Name)
		}
	}
	s.Primary()
	primary.PowerOff()
	standby.Until(psql+" -c 'TABLE sold'", "4711")
	standby.Until(etcdOnVIP, "true")
	standby.Run("shimctl config unset applications", primary.Name+": unreachable")
	s.PowerOn(primary)
	primary.Until("shimctl status && ss -Hltn | grep -q :7443 && ! ss -Hltn | grep :5432")
	standby.Run("shimctl config unset vips vip_etcd apiserver && ! ip -brief address | grep -F " + VIP)
}

// checkReload reloads a service with an invalid file, with a valid one, and with a key that needs a
// restart, which another server's status must show.
func checkReload(t *testing.T, page *Page, h *Host, service string, observer *Host) {
	t.Helper()
	file, reload := "/etc/"+service+"/"+service+".yaml", page.Command("systemctl reload "+service)
	withLog := func(section string) { h.Run("sed -i '/^log:/d' " + file + "; echo 'log: " + section + "' >> " + file) }
	status := "systemctl status --full --lines 30 " + service
	for section, reason := range map[string]string{"{level: loud}": `"loud" is not debug`, "{level": file} {
		withLog(section)
		h.Run("! " + reload)
		h.Until(status, "active (running)", "nothing was changed", reason)
	}
	withLog("{level: warn, format: json}")
	h.Run(reload)
	const pending = "the service must be restarted to apply log.format"
	h.Until(status, "applied log.level", pending)
	observer.Until("shimctl status", h.Name+": "+pending)
	withLog("{}")
	h.Run(page.Command("sudo "+service+" reload"), "applied log.level")
	observer.Until("! shimctl status | grep restarted")
}

// checkAlarms sets alarms as the page says, with a receiver on the witness in place of ntfy.sh.
func checkAlarms(t *testing.T, s *Site, server *Host) {
	t.Helper()
	s.Witness.Write("/etc/systemd/system/receiver.socket", "[Socket]\nListenStream=8099\nAccept=yes\n")
	s.Witness.Write("/etc/systemd/system/receiver@.service",
		"[Service]\nStandardInput=socket\nExecStart=/bin/sh /etc/receiver.sh\n")
	s.Witness.Write("/etc/receiver.sh", `grep -q -m 1 'Bearer sesame' && printf 'HTTP/1.0 200 OK\r\n\r\n'; sleep 1`)
	s.Witness.Run("systemctl daemon-reload && systemctl start receiver.socket")
	page := ReadPage(t, "docs/set-up/alarms.md")
	answers := `printf '%s\n' http://` + s.Witness.Address + ":8099/topic sesame | "
	server.Run(answers+page.Command("notify add ntfy")+" --token-file - --allow-plain-text", "ok    ntfy")
	for _, h := range s.Servers() {
		h.Run(page.Command("shimctl notify test"), "ok    ntfy")
	}
	s.Witness.Run(page.Command("notify-test"), "ok    ntfy")
	page.RequireAllUsed()
}
