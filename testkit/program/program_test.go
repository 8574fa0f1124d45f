package program

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// childDir is set in the process that TestChild_DiesWithOwner starts and kills.
const childDir = "KINESHIM_CLUSTER_TEST_DIR"

func TestChild_DiesWithOwner(t *testing.T) {
	if dir := os.Getenv(childDir); dir != "" {
		p, err := Start(exec.Command("sleep", "1000"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "pid"), fmt.Append(nil, p.PID, "\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		<-p.Done
		return
	}
	dir := t.TempDir()
	owner := exec.Command(os.Args[0], "-test.run=^TestChild_DiesWithOwner$")
	owner.Env = append(os.Environ(), childDir+"="+dir)
	if err := owner.Start(); err != nil {
		t.Fatal(err)
	}
	var pid int
	deadline := time.Now().Add(20 * time.Second)
	for pid == 0 {
		if b, err := os.ReadFile(filepath.Join(dir, "pid")); err == nil && strings.HasSuffix(string(b), "\n") {
			fmt.Sscan(string(b), &pid)
		}
		if time.Now().After(deadline) {
			t.Fatal("the owner started nothing")
		}
		time.Sleep(10 * time.Millisecond)
	}
	if err := owner.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = owner.Wait()      // it was killed
	runs := func() bool { // a zombie has no command line
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return len(b) > 0
	}
	for runs() {
		if time.Now().After(deadline) {
			t.Fatalf("process %d outlives its owner", pid)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func TestProc_ReportsMemoryAndCPU(t *testing.T) {
	for _, c := range []struct{ file, field string }{{"status", "VmRSS:"}, {"status", "RssAnon:"},
		{"smaps_rollup", "Pss:"}, {"io", "rchar:"}} {
		if n, err := Number(os.Getpid(), c.file, c.field); err != nil || n < 500 {
			t.Errorf("%s %s %d, %v", c.file, c.field, n, err)
		}
	}
	if _, err := Number(os.Getpid(), "status", "NoSuchField:"); err == nil {
		t.Error("a missing field has a value")
	}
	for began := time.Now(); ; {
		used, err := CPU(os.Getpid())
		if err != nil || time.Since(began) > 10*time.Second {
			t.Fatalf("used %v, %v", used, err)
		}
		if used >= 20*time.Millisecond {
			return
		}
	}
}
