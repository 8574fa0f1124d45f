package applications

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/internal/disk"
	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/health/observed"
	"kineshim/postgres/admin"
	"kineshim/postgres/pgproxy"
)

// Free megabytes of a large disk.
const belowStop, betweenMarks, aboveResume = 2000, 2600, 4000

type guardRig struct {
	*spaceGuard
	t          *testing.T
	databaseMB int64
	// others are further databases, and directoryMB the sizes of the shared directories.
	others      []admin.DatabaseUsage
	directoryMB map[string]int64
	history     []string
}

func newGuardRig(t *testing.T) *guardRig {
	log := slog.New(slog.DiscardHandler)
	relay, err := pgproxy.New(pgproxy.Config{Gate: applicationsGate{}, Log: log, Socket: "unused", MaxConnections: 1})
	if err != nil {
		t.Fatal(err)
	}

	r := &guardRig{t: t, databaseMB: 8, directoryMB: map[string]int64{"pg_notify": 0, "pg_wal": 64}}
	r.spaceGuard = &spaceGuard{
		self: "node1", relay: relay, log: log, shortAt: map[string]time.Time{},
		primary:   func() bool { return true },
		tempFiles: func() (map[int]int64, error) { return nil, nil },
		usages: func(context.Context) ([]admin.DatabaseUsage, error) {
			return append([]admin.DatabaseUsage{{Name: "shop", Bytes: r.databaseMB << 20}}, r.others...), nil
		},
		directorySizes: func() (map[string]int64, error) {
			sizes := map[string]int64{}
			for name, megabytes := range r.directoryMB {
				sizes[name] = megabytes << 20
			}
			return sizes, nil
		},
		record: func(_ health.Code, summary string) { r.history = append(r.history, summary) },
		ownUsage: func(context.Context) (admin.OwnUsage, error) {
			return admin.OwnUsage{DatastoreBytes: 40 << 20, WALBytes: 2 << 30, RetainedBytes: 1 << 30}, nil
		},
	}
	return r
}

// expect runs the guard for a while, with the given free space.
func (r *guardRig) expect(stopped bool, after time.Duration, node1MB, node2MB int64) {
	r.t.Helper()
	with := func(freeMB int64) disk.State { return disk.Of(fsutil.Usage{Free: freeMB << 20, Total: 24 << 30}) }
	r.disks = func() map[string]disk.State {
		return map[string]disk.State{"node1": with(node1MB), "node2": with(node2MB)}
	}

	for end := time.Now().Add(after); time.Now().Before(end); time.Sleep(watchEvery) {
		r.check(r.t.Context())
	}
	if r.stopped() != stopped {
		r.t.Fatalf("after %v with %d and %d MB: stopped() = %v", after, node1MB, node2MB, !stopped)
	}
}

func TestSpaceGuard_ResumesWhenTheShortageEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newGuardRig(t)
		r.expect(false, time.Second, betweenMarks, aboveResume)
		r.expect(true, 5*time.Second, betweenMarks, belowStop)
		r.expect(false, time.Second, betweenMarks, aboveResume)

		r.expect(true, 2*settleFor, belowStop, aboveResume)
		for range 3 { // the free space fluctuates
			r.expect(true, time.Second, belowStop, aboveResume)
			r.expect(true, settleFor/2, betweenMarks, aboveResume)
		}
		r.expect(false, settleFor, betweenMarks, aboveResume)
	})
}

func TestSpaceGuard_NamesWhatUsesTheSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newGuardRig(t)
		expect := func(server string, worthShrinking bool) observed.DiskUse {
			t.Helper()
			got := r.failing.Load()
			onlyServer := len(got.Disks) == 1 && got.Disks[0].Server == server &&
				len(got.Shortages) == 1 && got.Shortages[0].Server == server
			if !onlyServer || got.WorthShrinking != worthShrinking {
				t.Fatalf("got %+v; want only %s, and WorthShrinking: %t", got, server, worthShrinking)
			}
			return got.Disks[0]
		}

		r.expect(true, time.Second, belowStop, betweenMarks)
		got := expect("node1", false)
		if got.WALBytes != 2<<30 || got.RetainedBytes != 1<<30 || bytesize.Format(got.OtherBytes) != "20.0 GiB" {
			t.Errorf("got %+v; want 2 GiB of WAL, half of it retained, and 20 GiB of other files", got)
		}

		r.databaseMB = 10 << 10
		r.expect(true, time.Second, aboveResume, belowStop)
		if got := expect("node2", true); got.DatabaseBytes != 10<<30 || got.WALBytes != 0 {
			t.Errorf("got %+v; want 10 GiB of databases, and unknown WAL", got)
		}
	})
}

func TestSpaceGuard_RefusesActiveDatabasesWhileADirectoryGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newGuardRig(t)
		r.others = []admin.DatabaseUsage{{Name: "chat", Active: true}, {Name: "wiki"}}
		free := int64(belowStop)
		fill := func(directory string, refused ...string) {
			t.Helper()
			free -= 20
			if directory != "" {
				r.directoryMB[directory] += 20
			}
			r.expect(true, time.Second, free, aboveResume)
			if !slices.Equal(r.refused, refused) {
				t.Fatalf("after %q has grown, refused = %q; want %q", directory, r.refused, refused)
			}
		}

		r.expect(true, 5*time.Second, free, aboveResume)
		fill("")       // another program
		fill("pg_wal") // Kubernetes
		fill("pg_notify", "chat")
		for _, text := range []string{fmt.Sprint(r.failing.Load().Databases), fmt.Sprint(r.history)} {
			if !strings.Contains(text, "chat") || !strings.Contains(text, "pg_notify") {
				t.Errorf("%s lacks the database or the directory", text)
			}
		}

		r.others[1].Active = true
		fill("", "chat")
		r.others[1].HasWritten = true
		r.databaseMB += 20
		fill("pg_wal", "chat", "shop")
		fill("pg_wal", "chat", "shop", "wiki")
		r.expect(false, time.Second, aboveResume, aboveResume)
	})
}

func TestCheckSpareSpace_FailsBeforeWritesStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newGuardRig(t)
		s := &Server{space: r.spaceGuard}
		for standbyMB, wantError := range map[int64]bool{aboveResume: false, betweenMarks: true} {
			r.expect(false, time.Second, aboveResume, standbyMB)
			if err := s.CheckSpareSpace(); (err != nil) != wantError {
				t.Errorf("with %d MB, CheckSpareSpace() = %v; want an error: %t", standbyMB, err, wantError)
			}
		}
	})
}
