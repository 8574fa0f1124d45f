package main

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
)

func TestUnequalPriority_ReadsNicenessAndAutogroup(t *testing.T) {
	own, err := schedulingGroup(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	inverted, err := syscall.Getpriority(syscall.PRIO_PROCESS, 0)
	if err != nil {
		t.Fatal(err)
	}
	nice := 20 - inverted
	if nice+1 >= backgroundNice {
		t.Skip("the test already has the lowest priority")
	}
	for name, c := range map[string]struct {
		nice             int
		session, unequal bool
	}{
		"inherited":   {nice: nice},
		"nicer":       {nice: nice + 1, unequal: true},
		"own session": {nice: nice, session: true, unequal: own.automatic},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "sleep", "60")
			cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: c.session}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = cmd.Wait() }) // the context kills it
			if err := syscall.Setpriority(syscall.PRIO_PROCESS, cmd.Process.Pid, c.nice); err != nil {
				t.Fatal(err)
			}
			if got := unequalPriority(map[string][]int{name: {cmd.Process.Pid}}); (got != "") != c.unequal {
				t.Errorf("got %q, want a difference: %t", got, c.unequal)
			}
		})
	}
}
