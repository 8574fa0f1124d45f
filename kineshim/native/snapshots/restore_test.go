package snapshots

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/enginetest"
	"kineshim/kineshim/snapshot"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"pgregory.net/rapid"
)

// Row IDs ascend and are new, and once ahead of their revisions they stay ahead, up to the revision
// at which the store continues.
func TestSpool_AssignsValidRowIDs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		revision := rapid.Int64Range(1, 50).Draw(t, "snapshot")
		mods := rapid.SliceOfN(rapid.Int64Range(1, revision), 0, 30).Draw(t, "mods")
		s := &spool{header: snapshot.Header{Revision: revision, Keys: int64(len(mods))}}
		slices.Sort(mods)
		for _, m := range mods {
			s.index = append(s.index, spooled{mod: m})
		}
		now := rapid.Int64Range(1, 60).Draw(t, "store")
		last := now + rapid.Int64Range(0, 20).Draw(t, "drift")
		bump := rapid.Bool().Draw(t, "bump")
		clock := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
		p := s.plan(now, last, bump, clock)
		ids, largest, ahead := p.first, last, false
		for n, m := range mods {
			id := ids.next(m)
			if id <= largest || id < m || ahead && id == m {
				t.Fatalf("row %d of revision %d has ID %d, after %d: %+v", n, m, id, largest, p)
			}
			largest, ahead = id, id > m
		}
		if p.lastID < max(largest, p.revision) || ahead && p.lastID == p.revision || p.lastID <= last {
			t.Fatalf("continues from %+v, the last row is %d, the store was at %d", p, largest, last)
		}
		if p.lastID > max(last, p.revision)+int64(len(mods))+1 {
			t.Fatalf("ID %d is far ahead of revision %d and ID %d", p.lastID, p.revision, last)
		}
		switch {
		case bump || now >= revision:
			if p.revision != clock.UnixMicro() {
				t.Fatalf("revision %d after %d and %d", p.revision, now, revision)
			}
		case p.revision != revision:
			t.Fatalf("revision %d, not the snapshot's %d", p.revision, revision)
		}
	})
}

// A store whose IDs are ahead of its revisions by exactly as much as an empty snapshot's revision.
func TestSpool_EmptySnapshotReusesNoRowID(t *testing.T) {
	s := &spool{header: snapshot.Header{Revision: 45}}
	if p := s.plan(34, 45, false, time.Now()); p.revision != 45 || p.lastID <= 45 {
		t.Errorf("%+v", p)
	}
}

// maxTestBytes is more memory than any snapshot of these tests needs.
const maxTestBytes = 1 << 30

// spoolOf returns a snapshot as Restore stores it.
func spoolOf(t *testing.T, b []byte) *spool {
	t.Helper()
	s, err := newSpool(t.Context(), bytes.NewReader(b), t.TempDir(), maxTestBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.close)
	return s
}

func TestSpool_RowsMatchSnapshot(t *testing.T) {
	s := spoolOf(t, enginetest.EncodeSnapshot(t, 20, []snapshot.Lease{{ID: 7, TTL: 60, Remaining: 30 * time.Second}},
		snapshot.Row{Key: "a", Value: []byte("1"), Create: 4, Mod: 9, Version: 3, Lease: 7},
		snapshot.Row{Key: "b", Create: 9, Mod: 9, Version: 1, Lease: 8}, // a missing lease
		snapshot.Row{Key: "c", Value: []byte("3"), Create: 2, Mod: 2, Version: 1}))
	p := s.plan(1, 1, false, time.Now())
	var got []string
	err := s.rows(p, func(r kinetable.Row) error {
		got = append(got, fmt.Sprintf("%s=%s id %d rev %d created %v by %d/%d version %d lease %d ttl %d",
			r.Key, r.Value, r.ID, r.Revision, r.Created, r.CreateRevision, r.CreateID, r.Version, r.Lease, r.TTL))
		return nil
	})
	want := []string{
		"c=3 id 2 rev 2 created true by 0/0 version 1 lease 0 ttl 0",
		"a=1 id 9 rev 9 created false by 4/4 version 3 lease 7 ttl 60",
		"b= id 10 rev 9 created true by 0/0 version 1 lease 0 ttl 0",
	}
	if err != nil || !slices.Equal(got, want) || p.lastID != 21 || p.revision != 20 || s.orphans != 1 {
		t.Errorf("%v, %+v, %d orphans:\n%s", err, p, s.orphans, strings.Join(got, "\n"))
	}
	if l := s.leaseRows(time.Hour); len(l) != 1 ||
		l[0] != (kinetable.LeaseRow{ID: 7, TTL: 60, Expires: time.Hour + 30*time.Second}) {
		t.Errorf("%+v", l)
	}
}

func TestOnlyACompleteSnapshotIsAccepted(t *testing.T) {
	whole := enginetest.EncodeSnapshot(t, 20, nil, snapshot.Row{Key: "a", Create: 9, Mod: 9, Version: 1})
	damaged := bytes.Clone(whole)
	damaged[130] ^= 4
	for name, c := range map[string]struct {
		r    io.Reader
		code codes.Code
		says string
	}{
		"cut short": {bytes.NewReader(whole[:len(whole)-1]), codes.InvalidArgument, "truncated"},
		"damaged":   {bytes.NewReader(damaged), codes.InvalidArgument, "damaged"},
		"foreign":   {strings.NewReader(strings.Repeat("what", 30)), codes.InvalidArgument, "not a kineshim snapshot"},
		"out of range": {bytes.NewReader(enginetest.EncodeSnapshot(t, maxRestorable+1, nil)),
			codes.InvalidArgument, "revision"},
		"client left": {io.MultiReader(bytes.NewReader(whole[:200]), iotest.ErrReader(status.Error(codes.Canceled, "gone"))),
			codes.Canceled, "gone"},
		"a broken reader": {io.MultiReader(bytes.NewReader(whole[:200]), iotest.ErrReader(errors.New("broken"))),
			codes.Aborted, "nothing has changed"},
	} {
		_, err := newSpool(t.Context(), c.r, t.TempDir(), maxTestBytes)
		if err == nil {
			t.Errorf("%s: accepted", name)
			continue
		}
		if err := spoolError(t.Context(), err); status.Code(err) != c.code || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", name, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := newSpool(ctx, bytes.NewReader(whole), t.TempDir(), maxTestBytes); !errors.Is(err, context.Canceled) {
		t.Errorf("ended before: %v", err)
	}
	if _, err := newSpool(t.Context(), bytes.NewReader(whole), "/nowhere", maxTestBytes); err == nil ||
		status.Code(spoolError(t.Context(), err)) != codes.Aborted {
		t.Errorf("nowhere to keep it: %v", err)
	}
}

func TestSnapshotThatWouldFillTheDiskIsRefused(t *testing.T) {
	e := New(Config{Space: diskspace.NewMonitor(t.TempDir(), fsutil.SpaceOf, nil, nil)})
	f, err := os.Create(filepath.Join(e.Space.Dir(), "spool"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for size, want := range map[int64]codes.Code{1 << 20: codes.OK, 1 << 43: codes.Aborted} {
		if err := f.Truncate(size); err != nil { // a sparse file
			t.Fatal(err)
		}
		if err := e.checkDiskSpace(&spool{file: f}); status.Code(err) != want {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
