package site

import (
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Both servers move from Debian 12 to 13 in place, and then the data from PostgreSQL 15 to 17 and back.
func TestUpgradePostgres_WithDebianInPlace(t *testing.T) {
	s := New(t, WithPostgres)
	page := ReadSection(t, "docs/operate/upgrade.md", "PostgreSQL and the OS")
	s.InstallPackages()
	s.CreateCluster("--vip " + VIP)
	for _, h := range s.Servers() { // the user's answers
		h.Write("/etc/apt/apt.conf.d/95answers", `APT::Get::Assume-Yes "true"; Dpkg::Options {"--force-confold";};`+"\n")
		h.Run("echo debconf debconf/frontend select Noninteractive | debconf-set-selections")
	}
	wait := page.Command("shimctl wait")
	var written []string
	// check requires every earlier write on both servers, and the major version that they run.
	check := func(step, major string) {
		t.Helper()
		for _, h := range s.Servers() {
			h.Run(wait)
			h.Run("cd /var/lib/kineshim/pgdata && cat PG_VERSION postmaster.opts",
				major+"\n/usr/lib/postgresql/"+major+"/bin/postgres")
			for _, key := range written {
				h.CheckKey(key, "kept")
			}
		}
		s.Node1.Put(step, "kept")
		written = append(written, step)
	}
	check("created", "15")

	for _, h := range s.Servers() { // as dpkg replaces a file
		h.Run("cd /usr/lib/postgresql/15/bin && cp -p postgres new && mv new postgres")
		h.AwaitCondition(healthcode.RestartNeeded, h.Name, health.Failing)
	}
	s.Node1.Run(page.Command("maintenance restart")+" --yes", "has succeeded")
	for _, h := range s.Servers() {
		h.AwaitCondition(healthcode.RestartNeeded, h.Name, health.OK)
	}
	check("restarted", "15")

	primary, standby := s.Primary()
	for _, h := range []*Host{standby, primary} {
		h.Run(page.Block("full-upgrade"))
		h.Reboot(page.Command("sudo reboot"))
		h.Run("cat /etc/debian_version", "13.")
		check("Debian 13 on "+h.Name, "15")
	}

	install := page.Command("install postgresql-17")
	Wait(s.Node1.Start(install), s.Node2.Start(install))
	_, standby = s.Primary()
	standby.Run(page.Block("--to 17 --check"), "armed")
	check("upgraded", "17")

	_, standby = s.Primary()
	standby.Run(page.Block("--to 15"), "armed")
	check("downgraded", "15")

	// As after a reinstallation, only the standby has the new version.
	primary, standby = s.Primary()
	primary.Run("apt-get purge -y postgresql-17 postgresql-client-17")
	standby.Run(page.Command("--solo"))
	standby.CheckKey("downgraded", "kept")
	primary.Run(install)
	check("upgraded without a standby", "17")

	for _, h := range s.Servers() {
		h.Run(page.Command("remove postgresql-15"))
		h.Run("systemctl restart kineshim && " + wait)
	}
	check("cleaned up", "17")
	page.RequireAllUsed()
}
