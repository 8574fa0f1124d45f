package postmaster_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/postmaster"
	"kineshim/testkit/testenv"
)

// Two killed kineshims have left processes. Only those in this kineshim's directory are killed.
func TestCleanUp_KillsOnlyThisDirectorysProcesses(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	other := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	parent, otherParent := startOrphanParent(t, a), startOrphanParent(t, other)
	if _, err := a.CleanUp(ctx); !errors.Is(err, postgres.ErrInUse) {
		t.Errorf("while another kineshim is running: %v", err)
	}
	for _, p := range a.MustProcesses() { // frozen processes outlive their parent
		FreezeProcess(t, p.PID)
	}
	for _, p := range other.MustProcesses() {
		FreezeProcess(t, p.PID)
	}
	Check(t, "kill", parent.Process.Kill())
	parent.Wait()
	Check(t, "kill", otherParent.Process.Kill())
	otherParent.Wait()
	left, others := a.MustProcesses(), other.MustProcesses()
	if len(left) < 3 || len(others) < 3 {
		t.Fatalf("left: %v and %v: test precondition not met", left, others)
	}
	began := time.Now()
	ended, err := a.CleanUp(ctx)
	Check(t, "clean up", err)
	if len(ended) != len(left) || ended[0] != fmt.Sprintf("postgres[%d]", left[0].PID) {
		t.Errorf("ended %v, left were %v", ended, left)
	}
	if took := time.Since(began); took > postmaster.KillTimeout {
		t.Errorf("it took %v", took)
	}
	if found := a.MustProcesses(); len(found) != 0 {
		t.Errorf("still there: %v", found)
	}
	if found := other.MustProcesses(); len(found) != len(others) {
		t.Errorf("of another directory's %v only %v are left", others, found)
	}
	ended, err = a.CleanUp(ctx)
	if err != nil || len(ended) != 0 {
		t.Errorf("again: ended %v, %v", ended, err)
	}
	Check(t, "close", a.Close(ctx))
	_, err = other.CleanUp(ctx)
	Check(t, "clean up the other one", err)
}

// The systemd unit lowers the score, which takes CAP_SYS_RESOURCE. This test raises it instead:
// what matters is that the children have another score, 0.
func TestPostmaster_ResetsChildOOMScore(t *testing.T) {
	const kineshims, file = "500\n", "/proc/self/oom_score_adj"
	was, err := os.ReadFile(file)
	Check(t, "read", err)
	if string(was) != "0\n" {
		t.Skipf("the OOM score is %s here: without privileges it cannot be changed and put back", was)
	}
	Check(t, "write", os.WriteFile(file, []byte(kineshims), 0))
	defer os.WriteFile(file, was, 0)
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	found := a.MustProcesses()
	if len(found) < 3 {
		t.Fatalf("processes: %v", found)
	}
	for i, p := range found {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", p.PID))
		Check(t, "read", err)
		want := "0\n"
		if i == 0 {
			want = kineshims
		}
		if string(b) != want {
			t.Errorf("process %d of %d has %s, want %s", i, len(found), strings.TrimSpace(string(b)), strings.TrimSpace(want))
		}
	}
}
