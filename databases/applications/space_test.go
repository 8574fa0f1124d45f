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

	"kineshim/internal/disk"
	"kineshim/internal/fsutil"
	"kineshim/internal/health"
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
		says := func(want bool, texts ...string) {
			t.Helper()
			got := fmt.Sprintf("%#v", *r.failing.Load())
			for _, text := range texts {
				if strings.Contains(got, text) != want {
					t.Errorf("the condition has %q: %v; it is %s", text, !want, got)
				}
			}
		}

		r.expect(true, time.Second, belowStop, betweenMarks)
		says(true, "WAL 2.0 GiB (1.0 GiB for the standby", "other files 20.0 GiB")
		says(false, "TRUNCATE", "node2")

		r.databaseMB = 10 << 10
		r.expect(true, time.Second, aboveResume, belowStop)
		says(true, "on node2, applications' databases use 10.0 GiB", "TRUNCATE")
		says(false, "on node1")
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
		for _, text := range []string{fmt.Sprint(r.failing.Load().Details), fmt.Sprint(r.history)} {
			if !strings.Contains(text, "database chat") || !strings.Contains(text, "pg_notify") {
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
