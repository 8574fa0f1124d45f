package site

import (
	"os"
	"testing"
	"time"
)

// The lab's own test: the stand-in runs pods on SQLite, and hosts survive a reboot and a power cut.
func TestLab_RunsK3sWithoutKineshim(t *testing.T) {
	s := New(t, WithPostgres)
	s.NoCluster = true
	s.InstallK3s(s.Node1)
	s.Node1.Deploy()
	s.Node1.Reboot("reboot")
	s.AwaitNodes(s.Node1)
	s.Node1.CheckApplication()
	s.Node1.PowerOff()
	s.PowerOn(s.Node1)
	s.Node1.CheckApplication()
}

// A real k3s needs the memory controller, which can't be enabled in a cgroup that has processes.
func TestLab_LeavesRootCgroupEmpty(t *testing.T) {
	const isEmpty = `processes=$(cat /sys/fs/cgroup/cgroup.procs); test -z "$processes"`
	s := New(t, Bare)
	s.NoCluster = true
	s.Node1.Run(isEmpty)

	s.Node1.Reboot("reboot")
	s.Node1.Run(isEmpty)

	s.Node1.PowerOff()
	s.PowerOn(s.Node1)
	s.Node1.Run(isEmpty)
}

// bios is how long a small server takes until its kernel boots.
const bios = 25 * time.Second

// TestSandbox is make site: it sets up a site to try things by hand.
func TestSandbox(t *testing.T) {
	stage := os.Getenv("SITE_STAGE")
	if stage == "" {
		t.Skip("make site runs it")
	}
	if stage == "shop" {
		s := newShop(t)
		s.installIngress()
		s.installPlugs()
		s.BIOS = bios
		s.Logf("try: curl -I -H 'Host: till' http://%s/busybox", VIP)
		return
	}
	s := New(t, WithPostgres)
	s.BIOS = bios
	if s.InstallPackages(); stage == "packages" {
		s.NoCluster = true
		return
	}
	if s.CreateCluster("--k3s --vip " + VIP); stage == "cluster" {
		return
	}
	s.InstallK3s(s.Servers()...)
	s.Node1.Deploy()
}
