package lab

import (
	"context"
	"errors"
	"syscall"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
)

// aloneRows are failures before and after shimctl serve --alone.
var aloneRows = []Row{
	{"71", "B served alone, A and W re-enrolled, A takes over, B's disk full for minutes, then freed",
		"B's record never goes back; one gate", "A", diskFullAfterAlone},
	{"72", "the first answers of a replaced witness come too late; then the primary dies",
		"paired only once that voter follows; the standby takes over", "B", firstAnswersLate},
	{"73", "A cut off while it proposes solo; B and W take over and are permanently lost; serve --alone on A",
		"says what may be lost, asks for --force", "operator", cutOffWhileGoingSolo},
}

// The Raft log of a node that served alone starts with a snapshot, and so do those of the members
// that it enrolls. Rows 71 and 72 test the ways in which such a log can cause trouble.

const (
	// maxPauses limits how often an operator pauses and resumes failover until the disk is full: each
	// adds an entry to the log, and Raft's file has some spare pages. atLeast is how many entries
	// the log must lack by then.
	maxPauses, atLeast = 150, 4
	// fullFor is how long the disk then stays full. With each failure, Raft's leader goes back by
	// one entry, eventually every 10 s, and there are about twenty up to the snapshot.
	fullFor = 210 * time.Second
)

// diskFullAfterAlone: the survivor's log begins with a snapshot that is old by the time its disk
// has free space again. Its record must not go back to it.
func diskFullAfterAlone(t *Trial) {
	t.PowerOff(t.A, t.W)
	t.serveAlone(t.B, false)
	t.fenced(t.B)
	t.Fault("disk-full", t.B)
	t.Serves(t.A)
	// kineshim and PostgreSQL remove files to free space, so this is repeated.
	fill := func() error { return t.Net.Disk(t.B).Fill(0) }
	t.Do("B's disk has no free space at all", fill)
	known := t.known(t.B, 0)
	for i := 0; known+atLeast > t.known(t.A, 0); i++ {
		if i == maxPauses {
			t.Fatalf("B has stored all that was recorded: its disk is not full")
		}
		t.Must(errors.Join(fill(), t.setPaused(t.A, true), t.setPaused(t.A, false)))
		known = t.known(t.B, known)
	}
	t.Logf("B has the record up to entry %d, A up to %d", known, t.known(t.A, 0))
	for end := time.Now().Add(fullFor); time.Now().Before(end); t.Run(time.Second) {
		t.Must(fill())
		known = t.known(t.B, known)
	}
	t.Heal("disk-full", t.B)
	for end := time.Now().Add(severalLeases); time.Now().Before(end); t.Run(sampleEvery) {
		known = t.known(t.B, known)
	}
	t.armedWith(t.A)
}

// known returns up to which entry the node has the cluster record, and fails the row if that has
// gone back. A node that doesn't respond is assumed to be fine.
func (t *Trial) known(node string, before uint64) uint64 {
	ctx, cancel := context.WithTimeout(t.ctx, time.Second)
	defer cancel()
	s, err := t.StatusOf(ctx, node)
	if err != nil {
		return before
	}
	now := cluster.Self(s).GetAppliedIndex()
	if now != 0 && now < before {
		t.Fatalf("the record of %s has gone back from entry %d to %d", node, before, now)
	}
	return max(now, before)
}

const (
	// lateAnswer exceeds the time that a leader waits for a voter's response.
	lateAnswer = 1500 * time.Millisecond
	// slice is how long a slowed witness runs at a time: less than it needs for a snapshot and the
	// entries after it.
	slice = 3 * time.Millisecond
	// slowFor is how long it is slowed after each snapshot, and slowAtMost the limit for all of
	// them.
	slowFor, slowAtMost = 4 * time.Second, 20 * time.Second

	snapshotInstalled = "restored from a snapshot"
)

// firstAnswersLate: a new witness stores its first entries, but the leader never learns of it.
func firstAnswersLate(t *Trial) {
	t.PowerOff(t.A, t.W)
	t.serveAlone(t.B, false)
	t.PowerOn(t.A, t.W)
	t.Replace(t.A)
	before := t.lastLine(t.W, snapshotInstalled)
	t.Replace(t.W)
	t.slowWitness(before)
	t.Armed()
	began := t.PowerOff(t.B)
	t.Serves(t.A)
	t.PauseAtMost(began, stallAtMost)
}

// slowWitness lets the witness run for a moment at a time. After each snapshot that it installs, it
// is frozen for so long that its next response arrives too late.
func (t *Trial) slowWitness(before string) {
	t.Logf("FAULT W is slow, and its responses arrive too late after each snapshot")
	pid := t.PID(t.W)
	signal := func(s syscall.Signal) { t.Must(syscall.Kill(pid, s)) }
	defer syscall.Kill(pid, syscall.SIGCONT)
	last := time.Now().Add(slowAtMost)
	for until := last; time.Now().Before(until); {
		signal(syscall.SIGCONT)
		time.Sleep(slice)
		signal(syscall.SIGSTOP)
		if line := t.lastLine(t.W, snapshotInstalled); line != before {
			before = line
			t.Logf("W has installed a snapshot")
			t.Run(lateAnswer)
			if until = time.Now().Add(slowFor); until.After(last) {
				until = last
			}
		}
	}
	t.Logf("HEAL W runs at full speed again")
}

// cutOffWhileGoingSolo: A has recorded only on its own disk that it is solo, and no other voter
// agreed. Whatever B has acknowledged since is lost with B.
func cutOffWhileGoingSolo(t *Trial) {
	const promise, stall = config.DefaultHeartbeatTimeout, config.DefaultReplicationStall
	for attempt := 1; ; attempt++ {
		t.Fault("cut", t.A+"-"+t.B)
		t.Run(stall - promise/2) // A still leads when it wants to go solo, but can no longer reach any voter
		t.Fault("cut", t.A+"-"+t.W)
		if t.Run(aWhile); t.Primary(t.ctx) == t.B {
			break
		}
		if attempt == 5 {
			t.Fatalf("A was solo each time before it was cut off")
		}
		t.Logf("too late: the witness knows that A is solo")
		t.Repair()
		t.Armed()
		t.switchTo(t.A)
	}
	t.Serves(t.B)
	t.Run(aWhile)
	t.PowerOff(t.B, t.W)
	t.Heal("cut", t.A+"-"+t.B, t.A+"-"+t.W)
	t.lossy, t.splitBrain = true, true // A starts an epoch that B has had too, in a generation of its own
	t.serveAlone(t.A, true)
	t.fenced(t.A)
}
