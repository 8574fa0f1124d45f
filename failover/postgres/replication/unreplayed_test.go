package replication_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/datadir"
	. "kineshim/failover/postgres/pgfixture"
	"kineshim/failover/postgres/pgsession"
	"kineshim/failover/postgres/timelines"
	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/testkit/testenv"
)

const (
	segmentBytes, pageBytes = datadir.WALSegmentMB << 20, 8 << 10
	// skippedCheck is in the warning about a check without a result.
	skippedCheck = "can't check the unreplayed WAL"
)

func newRand(t *testing.T) *rand.Rand {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

func logTo(log *LogBuffer) func(*postgres.Config) {
	return func(c *postgres.Config) { c.Log = slog.New(slog.NewTextHandler(log, nil)) }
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

func newBacklog(t *testing.T, ctx context.Context, change ...func(*postgres.Config)) *backlog {
	a, standby := Pair(t, ctx, change...)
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
	Check(t, "freeze with intact WAL", err)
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

// verdict returns where Freeze says that the replay will end, or 0 if it finds no damage.
func (b *backlog) verdict(ctx context.Context) record.LSN {
	b.T.Helper()
	frozen, err := b.Freeze(ctx)
	at, _ := damage.In(err).Unreplayable()
	if frozen != b.end || (err != nil && at == 0) {
		b.T.Fatalf("Freeze() = %v, %v; want %v, and no error but a finding", frozen, err, b.end)
	}
	return at
}

// isReadable reports whether pg_waldump reaches the last record.
func (b *backlog) isReadable(ctx context.Context) bool {
	cmd := b.Runner.Command(syscall.SIGKILL, "pg_waldump", "--quiet", "--start", b.from.String(),
		"--end", b.end.String(), b.file(b.from), b.file(b.end-1))
	return b.Runner.RunCommand(ctx, cmd, nil) == nil
}

func TestFreeze_FindsWhereTheReplayWouldEnd(t *testing.T) {
	ctx, log := Context(t), new(LogBuffer)
	b := newBacklog(t, ctx, logTo(log))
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
	}
	if testenv.IsLong() { // pg_waldump waits 5 s for it
		faults["a missing file in between"] = func() func() { return b.remove(lastFile - 1) }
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
		t.Fatal(log.String())
	}

	b.flip(middlePage+100, 1)
	predicted := b.verdict(ctx)
	_, switched, err := b.Promote(ctx, 2)
	if err != nil || switched != predicted {
		t.Errorf("Promote() switches at %v, %v; the verdict was %v", switched, err, predicted)
	}
}

// withOwnPrograms lets a test replace pg_waldump in the returned directory.
func withOwnPrograms(t *testing.T) (dir string, change func(*postgres.Config)) {
	installed := NewNode(t, testenv.Port(t), testenv.Port(t)).Runner.BinDir()
	programs, err := os.ReadDir(installed)
	Check(t, "list programs", err)

	dir = TempDir(t)
	for _, p := range programs {
		Check(t, "link", os.Symlink(filepath.Join(installed, p.Name()), filepath.Join(dir, p.Name())))
	}
	return dir, func(c *postgres.Config) { c.BinDir = dir }
}

func TestFreeze_SucceedsWithoutConfirmation(t *testing.T) {
	ctx, log := Context(t), new(LogBuffer)
	programs, change := withOwnPrograms(t)
	b := newBacklog(t, ctx, change, logTo(log))
	b.flip(b.last-pageBytes+100, 1)
	if b.verdict(ctx) == 0 {
		t.Fatal("no verdict with the real pg_waldump")
	}

	dump := filepath.Join(programs, "pg_waldump")
	Check(t, "remove pg_waldump", os.Remove(dump))
	for i, script := range []string{
		"", // it isn't installed
		"kill -KILL $$",
		fmt.Sprintf(`echo 'could not open file "%s": Permission denied' >&2; exit 1`, filepath.Base(b.file(b.last))),
		fmt.Sprintf(`echo 'rmgr: Heap len (rec/tot): 59/59, tx: 1, lsn: %v, prev 0/0'`, b.last),
		`echo 'could not find a valid record after 0/0' >&2; exit 1`,
	} {
		if script != "" {
			Check(t, "replace pg_waldump", os.WriteFile(dump, []byte("#!/bin/sh\n"+script+"\n"), 0o755))
		}
		if at := b.verdict(ctx); at != 0 || strings.Count(log.String(), skippedCheck) != i+1 {
			t.Errorf("with %q: verdict at %v; want none, and a warning:\n%s", script, at, log.String())
		}
	}
}

// The standby replays the first file while pg_waldump runs. To the check, that file was recycled.
func TestFreeze_ContinuesAfterWhatTheReplayHasPassed(t *testing.T) {
	ctx := Context(t)
	programs, change := withOwnPrograms(t)
	b := newBacklog(t, ctx, change)
	b.flip(b.last-pageBytes+100, 1)
	want := b.verdict(ctx)

	dump, signals := filepath.Join(programs, "pg_waldump"), TempDir(t)
	Check(t, "chmod", os.Chmod(signals, 0o777))
	Check(t, "move pg_waldump", os.Rename(dump, dump+".real"))
	script := fmt.Sprintf("#!/bin/sh\ncd %s\n[ -e go ] && exec %s.real \"$@\"\n: >started\n"+
		"until [ -e go ]; do sleep 0.01; done\necho 'could not open file \"%s\"' >&2\nexit 1\n",
		signals, dump, filepath.Base(b.file(b.from)))
	Check(t, "replace pg_waldump", os.WriteFile(dump, []byte(script), 0o755))

	restore := b.remove(b.from)
	result := make(chan error, 1)
	go func() {
		_, err := b.Freeze(ctx)
		result <- err
	}()
	testenv.Until(t, "pg_waldump", func() bool {
		_, err := os.Stat(filepath.Join(signals, "started"))
		return err == nil
	})
	restore()
	b.SQL(ctx, `SELECT pg_wal_replay_resume()`)
	b.AwaitReplayed(ctx, want)
	Check(t, "release pg_waldump", os.WriteFile(filepath.Join(signals, "go"), nil, 0o644))

	err := MustReturn(t, ctx, result)
	if at, _ := damage.In(err).Unreplayable(); at != want {
		t.Errorf("Freeze() = %v; want a verdict at %v", err, want)
	}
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

// A false verdict is an outage. Even a suspicion that pg_waldump refutes fails this test.
func TestFreeze_FindsNothingInCutStreams(t *testing.T) {
	cuts := 6
	if testenv.IsLong() {
		cuts = 48
	}
	ctx, log, rng := Context(t), new(LogBuffer), newRand(t)
	a, b := Pair(t, ctx, logTo(log), WithSettings(map[string]string{"wal_keep_size": "512MB"}))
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
		end, err := b.Freeze(ctx)
		Check(t, fmt.Sprint("cut ", cut), err)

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
	if seen["unreplayed"] == 0 || strings.Contains(log.String(), skippedCheck) {
		t.Errorf("a check was skipped, or none had anything to read:\n%s", log.String())
	}
}
