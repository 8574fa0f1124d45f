package e2e

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/livedir"
	"kineshim/testkit/program"
)

const (
	settleFor = 5 * time.Second
	// idleCPU limits an idle witness's CPU time. About ten heartbeats a second from two peers cost
	// far less.
	idleCPUPercent = 3
	// ownMemoryAtMost limits its memory, in kB: a witness often runs on a small machine.
	ownMemoryAtMost = 8 << 10
)

// Writes wear out SD cards, so the witness must write nothing between its disk tests while nothing
// changes.
func TestIdleWitness_WritesNothing(t *testing.T) {
	t.Parallel()
	r := armed(t)
	idle := time.Minute
	if long() {
		// The witness tests its disk ten minutes after its last write, which may be in the previous attempt.
		idle = 270 * time.Second
	}
	must(t, r.KillNode(cluster.Witness)) // so that earlier tests don't affect its memory use
	r.start(t, cluster.Witness)
	r.waitArmed(t)
	time.Sleep(3 * settleFor) // what the last test left behind, and the incident of this restart
	pid := r.PID(cluster.Witness)
	// A stall can cause an election or make the primary go solo. The witness stores both, so the
	// measurement then starts again.
	type news struct {
		term      uint64
		lastEvent int64
	}
	latest := func() news {
		p := r.primary(t)
		s, err := r.StatusOf(t.Context(), p)
		must(t, err)
		control, err := r.Control(p)
		must(t, err)
		h, err := control.History(t.Context(), &proto.HistoryRequest{})
		must(t, err)
		return news{s.GetTerm(), h.Events[len(h.Events)-1].GetAtUnixMilli()}
	}
	var began time.Time
	var files map[string]livedir.Entry
	var written int64
	var cpu time.Duration
	for try := 1; ; try++ {
		before := latest()
		began = time.Now()
		files, written = listFiles(t, r.DataDir(cluster.Witness)), number(t, pid, "io", "write_bytes:")
		var err error
		cpu, err = program.CPU(pid)
		must(t, err)
		time.Sleep(idle)
		if latest() == before {
			break
		}
		if try == 5 {
			t.Fatalf("the cluster is never idle: each of %d attempts had an election or a change of the record", try)
		}
	}
	if r.PID(cluster.Witness) != pid {
		t.Fatal("the witness was restarted")
	}
	if d := cmp.Diff(files, listFiles(t, r.DataDir(cluster.Witness))); d != "" {
		t.Errorf("the witness's files changed while idle:\n%s", d)
	}
	if n := number(t, pid, "io", "write_bytes:") - written; n != 0 {
		t.Errorf("the witness wrote %d bytes while idle", n)
	}
	used, err := program.CPU(pid)
	must(t, err)
	used -= cpu
	t.Logf("CPU time of the witness in %s: %s", time.Since(began).Round(time.Second), used)
	checkMemory(t, pid)
	if used > time.Since(began)*idleCPUPercent/100 {
		t.Errorf("the idle witness used %s of CPU time in %s", used, time.Since(began))
	}
}

func listFiles(t *testing.T, dir string) map[string]livedir.Entry {
	t.Helper()
	out, err := livedir.List(dir)
	must(t, err)
	if len(out) < 3 {
		t.Fatalf("the witness has no files: %v", out)
	}
	return out
}

// number is program.Number.
func number(t *testing.T, pid int, file, field string) int64 {
	t.Helper()
	n, err := program.Number(pid, file, field)
	must(t, err)
	return n
}

// checkMemory checks the witness's private memory. How much of its program is resident is the
// kernel's choice, and differs between machines.
func checkMemory(t *testing.T, pid int) {
	t.Helper()
	kB := number(t, pid, "status", "RssAnon:")
	t.Logf("memory of the witness: %d kB, %d kB with its program", kB, number(t, pid, "status", "VmRSS:"))
	if kB > ownMemoryAtMost {
		t.Errorf("the witness has %d kB of memory, the limit is %d", kB, ownMemoryAtMost)
	}
}
