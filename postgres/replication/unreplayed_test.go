package replication_test

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/datadir"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/timelines"
	"kineshim/testkit/testenv"
)

const segmentBytes, pageBytes = datadir.WALSegmentMB << 20, 8 << 10

func newRand(t *testing.T) *rand.Rand {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

func pauseReplay(ctx context.Context, n *Node) {
	n.SQL(ctx, `SELECT pg_wal_replay_pause()`)
	testenv.Until(n.T, "a pause", func() bool { return n.MustObserve(ctx).ReplayPaused })
}

// backlog is a frozen standby whose unreplayed WAL has three files, and no longer a primary.
type backlog struct {
	*Node
	timeline uint32
	// Small records lie between from and small. One record spans many pages before last, which starts the
	// last one that the test has written.
	from, small, last, end record.LSN
}

func newBacklog(t *testing.T, ctx context.Context) *backlog {
	a, standby := Pair(t, ctx)
	position := func() record.LSN {
		at, err := record.ParseLSN(a.Value(ctx, `SELECT pg_current_wal_insert_lsn()`))
		Check(t, "position", err)
		return at
	}
	a.SQL(ctx, `CREATE TABLE t (n int)`)
	pauseReplay(ctx, standby)

	b := &backlog{Node: standby, timeline: a.MustObserve(ctx).Timeline, from: position()}
	a.SQL(ctx, `INSERT INTO t SELECT generate_series(1, 1000)`)
	b.small = position()
	for range 2 {
		a.SQL(ctx, `SELECT pg_switch_wal(); SELECT pg_logical_emit_message(true, 'test', repeat('x', 100000))`)
	}
	b.last = position()
	a.SQL(ctx, `INSERT INTO t VALUES (0)`)
	Check(t, "stop a", a.StopImmediate(ctx))

	var err error
	b.end, err = b.Freeze(ctx)
	Check(t, "freeze", err)
	Check(t, "check intact WAL", b.CheckWAL(ctx))
	return b
}

func (b *backlog) file(at record.LSN) string {
	return filepath.Join(b.Dir.WALDir(), timelines.WALName(b.timeline, at, segmentBytes))
}

// change modifies some bytes of the WAL, and returns what restores them.
func (b *backlog) change(at record.LSN, length int, modify func([]byte)) (undo func()) {
	f, err := os.OpenFile(b.file(at), os.O_RDWR, 0)
	Check(b.T, "open", err)
	b.T.Cleanup(func() { f.Close() })
	write := func(content []byte) {
		_, err := f.WriteAt(content, int64(at%segmentBytes))
		Check(b.T, "write", err)
	}

	right := make([]byte, length)
	_, err = f.ReadAt(right, int64(at%segmentBytes))
	Check(b.T, "read", err)
	wrong := append([]byte(nil), right...)
	modify(wrong)
	write(wrong)
	return func() { write(right) }
}

func (b *backlog) flip(at record.LSN, bits byte) (undo func()) {
	return b.change(at, 1, func(content []byte) { content[0] ^= bits })
}

func (b *backlog) zero(at record.LSN, length int) (undo func()) {
	return b.change(at, length, func(content []byte) { clear(content) })
}

func (b *backlog) remove(at record.LSN) (undo func()) {
	Check(b.T, "remove", os.Rename(b.file(at), b.file(at)+".gone"))
	return func() { Check(b.T, "restore", os.Rename(b.file(at)+".gone", b.file(at))) }
}

func (b *backlog) truncate(at record.LSN) (undo func()) {
	undo = b.zero(at, int(segmentBytes-at%segmentBytes))
	Check(b.T, "truncate", os.Truncate(b.file(at), int64(at%segmentBytes)))
	return undo
}

// verdict returns where CheckWAL says that the replay will end, or 0 if it finds no damage.
func (b *backlog) verdict(ctx context.Context) record.LSN {
	b.T.Helper()
	err := b.CheckWAL(ctx)
	at, end := damage.In(err).Unreplayable()
	if err != nil && end != b.end {
		b.T.Fatalf("CheckWAL() = %v; want no error but a finding up to %v", err, b.end)
	}
	return at
}

// isReadable reports whether pg_waldump reaches the last record.
func (b *backlog) isReadable(ctx context.Context) bool {
	cmd := b.Runner.Command(syscall.SIGKILL, "pg_waldump", "--quiet", "--start", b.from.String(),
		"--end", b.end.String(), b.file(b.from), b.file(b.end-1))
	return b.Runner.RunCommand(ctx, cmd, nil) == nil
}

func TestCheckWAL_FindsWhereTheReplayWouldEnd(t *testing.T) {
	ctx := Context(t)
	b := newBacklog(t, ctx)
	lastFile := b.last - b.last%segmentBytes
	middlePage := lastFile + 3*pageBytes

	faults := map[string]func() (undo func()){
		"the first record":              func() func() { return b.flip(b.from+28, 1) },
		"a large record":                func() func() { return b.flip(middlePage+100, 1) },
		"a length beyond the end":       func() func() { return b.flip(b.last+1, 0x08) },
		"a huge length":                 func() func() { return b.flip(b.last+3, 0x80) },
		"a page's magic number":         func() func() { return b.flip(middlePage, 1) },
		"a page's flags":                func() func() { return b.flip(middlePage+2, 1) },
		"a page's address":              func() func() { return b.flip(middlePage+10, 1) },
		"a page's remaining length":     func() func() { return b.flip(middlePage+16, 1) },
		"a file's segment size":         func() func() { return b.flip(lastFile+32, 1) },
		"a zeroed page":                 func() func() { return b.zero(middlePage, pageBytes) },
		"a zeroed first page":           func() func() { return b.zero(lastFile, pageBytes) },
		"a zeroed header of the oldest": func() func() { return b.zero(b.small-b.small%pageBytes, 24) },
		"a zeroed end":                  func() func() { return b.zero(b.last, int(b.end-b.last)) },
		"a truncated file":              func() func() { return b.truncate(middlePage) },
		"a missing first file":          func() func() { return b.remove(b.from) },
		"a missing last file":           func() func() { return b.remove(lastFile) },
		"a missing file in between":     func() func() { return b.remove(lastFile - 1) },
		"a file's system identifier":    func() func() { return b.flip(lastFile+24, 1) },
		"the last page's timeline":      func() func() { return b.flip((b.end-1)/pageBytes*pageBytes+5, 1) },
	}
	for name, inject := range faults {
		undo := inject()
		if b.verdict(ctx) == 0 {
			t.Errorf("%s: no verdict", name)
		}
		undo()
	}

	rng := newRand(t)
	for range 30 {
		at, bit := b.from+record.LSN(rng.Uint64N(uint64(b.small-b.from))), byte(1)<<rng.IntN(8)
		undo := b.flip(at, bit)
		if found, want := b.verdict(ctx) != 0, !b.isReadable(ctx); found != want {
			t.Errorf("bit %#x at %v: verdict is %t, want %t", bit, at, found, want)
		}
		undo()
	}
	if t.Failed() {
		t.FailNow()
	}

	b.flip(middlePage+100, 1)
	predicted := b.verdict(ctx)
	_, switched, err := b.Promote(ctx, 2)
	if err != nil || switched != predicted {
		t.Errorf("Promote() switches at %v, %v; the verdict was %v", switched, err, predicted)
	}
}

// A restartpoint recycles the files that the replay has passed, and the scan may still need them.
func TestCheckWAL_ContinuesAfterWhatTheReplayHasPassed(t *testing.T) {
	ctx := Context(t)
	b := newBacklog(t, ctx)
	b.flip(b.last-pageBytes+100, 1)
	want := b.verdict(ctx)

	overtake := sync.OnceFunc(func() {
		Check(t, "resume", b.ResumeReplay(ctx))
		b.AwaitReplayed(ctx, want)
		b.remove(b.from)
	})
	err := b.CheckWALIn(ctx, hookedFS{os.DirFS(b.Dir.WALDir()), overtake})
	if at, _ := damage.In(err).Unreplayable(); at != want {
		t.Errorf("CheckWAL() = %v; want a verdict at %v", err, want)
	}
}

// hookedFS calls a function before it opens a file.
type hookedFS struct {
	fs.FS
	before func()
}

func (h hookedFS) Open(name string) (fs.File, error) {
	h.before()
	return h.FS.Open(name)
}

// largeTransactions writes about 10 MB, in records of all sizes, and sometimes switches the WAL file.
const largeTransactions = `DO $$ BEGIN
	FOR i IN 1..6 LOOP
		SET LOCAL synchronous_commit = local;
		INSERT INTO t SELECT generate_series(1, 2000);
		PERFORM pg_logical_emit_message(true, 'test', repeat('x', (random() * 3e6)::int));
		IF random() < 0.05 THEN PERFORM pg_switch_wal(); END IF;
		COMMIT;
	END LOOP;
END $$`

// interruptStream stops the primary's walsender at a random moment of large transactions. If it has
// fallen behind, that is usually within a record.
func interruptStream(ctx context.Context, a *Node, rng *rand.Rand, fallsBehind bool) (resume, awaitWriter func()) {
	sender := a.Session(ctx, "postgres")
	defer pgsession.CloseSession(sender)
	var pid int
	testenv.Until(a.T, "the standby's walsender", func() bool {
		_, err := pgsession.QueryJSON(ctx, sender, `SELECT to_json(pid) FROM pg_stat_replication
			WHERE application_name = '`+postgres.StandbyName+`' ORDER BY backend_start DESC LIMIT 1`, &pid)
		Check(a.T, "find the walsender", err)
		return pid != 0
	})
	stop := func() { syscall.Kill(pid, syscall.SIGSTOP) } // it may have exited
	resume = func() { syscall.Kill(pid, syscall.SIGCONT) }

	conn, written := a.Session(ctx, postgres.Database), make(chan error, 1)
	if fallsBehind {
		stop()
		written <- pgsession.Execute(ctx, conn, largeTransactions)
		resume()
	} else {
		go func() { written <- pgsession.Execute(ctx, conn, largeTransactions) }()
	}
	time.Sleep(time.Duration(rng.IntN(100)) * time.Millisecond)
	stop()

	return resume, func() {
		MustReturn(a.T, ctx, written) // a crash may have interrupted it
		pgsession.CloseSession(conn)
	}
}

// A false verdict is an outage.
func TestCheckWAL_FindsNothingInCutStreams(t *testing.T) {
	cuts := 6
	if testenv.IsLong() {
		cuts = 48
	}
	ctx, rng := Context(t), newRand(t)
	a, b := Pair(t, ctx, WithSettings(map[string]string{"wal_keep_size": "512MB"}))
	a.SQL(ctx, `CREATE TABLE t (n int)`)

	seen := map[string]int{}
	for cut := range cuts {
		Check(t, "follow", b.Follow(ctx))
		b.AwaitStreaming(ctx)
		if cut%3 != 2 { // otherwise the check races with the replay
			pauseReplay(ctx, b)
		}

		resume, awaitWriter := interruptStream(ctx, a, rng, rng.IntN(4) > 0)
		crashes := cut%4 == 1
		if crashes {
			resume() // or it couldn't exit
			Check(t, "crash a", a.StopImmediate(ctx))
		}
		Check(t, fmt.Sprint("check before cut ", cut), b.CheckWAL(ctx)) // as for serve --alone
		end, err := b.Freeze(ctx)
		Check(t, "freeze", err)
		Check(t, fmt.Sprint("check after cut ", cut), b.CheckWAL(ctx))

		replayed := b.MustObserve(ctx).ReplayLSN
		for kind, is := range map[string]bool{
			"unreplayed":      replayed < end,
			"across files":    replayed < end && replayed/segmentBytes != (end-1)/segmentBytes,
			"at a page's end": replayed < end && end%pageBytes == 0,
		} {
			if is {
				seen[kind]++
			}
		}

		b.SQL(ctx, `SELECT pg_wal_replay_resume()`)
		awaitWriter()
		if crashes {
			a.StartPrimary(ctx, uint64(cut+1))
		} else {
			resume()
		}
	}

	t.Logf("%d cuts up to timeline %d: %v", cuts, b.MustObserve(ctx).Timeline, seen)
	if seen["unreplayed"] == 0 {
		t.Error("no check had anything to read")
	}
}
