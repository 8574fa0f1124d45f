package site

import (
	"os"
	"strings"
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

func TestLab_CommandsBehaveAsLocalOnes(t *testing.T) {
	s := New(t, Bare)
	s.NoCluster = true
	onNode1 := s.script() + " node1 "

	for _, tc := range []struct{ name, command, want string }{
		{"input", "echo hello | " + onNode1 + "'tr a-z A-Z'", "HELLO"},
		{"exit code", onNode1 + "'exit 124' || echo code $?", "code 124"},
		{"death by a signal", onNode1 + "'kill -KILL $$' || echo code $?", "code 137"},
		{"terminal", `echo 'test -t 0 && [[ $- == *m* ]] && echo jobs $((6*7)); exit' | script -qec "` + onNode1 +
			`" /dev/null`, "jobs 42"},
		{"termination", onNode1 + `'trap "echo terminated; exit" TERM; touch /lab/share/began; sleep 20 & wait' &
			until test -e ` + s.Share() + "/began; do sleep 0.1; done; kill $!; wait", "terminated"},
		{"stopped, as by a shutdown", "timeout --foreground -s KILL 20 " + onNode1 +
			"'(sleep 1; kill -CONT $$) & kill -STOP $$' && echo reaped", "reaped"},
	} {
		if out, err := s.Laptop(tc.command); err != nil || !strings.Contains(out, tc.want) {
			t.Errorf("%s: the output is %q (%v), want %q", tc.name, out, err, tc.want)
		}
	}

	if !t.Failed() { // or this would hang
		s.Node1.Reboot("trap '' TERM; reboot; sleep 600")
	}
}

// bios is how long a small server takes until its kernel boots.
const bios = 25 * time.Second

// TestSandbox is make site: it sets up a site to try things by hand.
func TestSandbox(t *testing.T) {
	stage := os.Getenv("SITE_STAGE")
	if stage == "" {
		t.Skip("run make site")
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
