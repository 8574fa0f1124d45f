package datadir_test

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/timelines"
	"kineshim/testkit/pgtest/pgbin"
)

// withWAL returns a stopped server whose pg_wal has the given files, each with its position, and
// the timelines' history files.
func withWAL(t *testing.T, history map[uint32]string, files map[string]uint64) *pgserver.Server {
	t.Helper()
	s, err := pgserver.New(NewConfig(TempDir(t), 1, 2))
	Check(t, "new", err)
	wal := filepath.Join(s.Config.DataDir, "pg_wal")
	Check(t, "directory", os.MkdirAll(wal, 0o700))
	for timeline, text := range history {
		Check(t, "history", os.WriteFile(filepath.Join(wal, fmt.Sprintf("%08X.history", timeline)), []byte(text), 0o600))
	}
	for name, at := range files {
		page := binary.NativeEndian.AppendUint64(make([]byte, 8), at)
		Check(t, "file", os.WriteFile(filepath.Join(wal, name), append(page, make([]byte, TailSegment-len(page))...), 0o600))
	}
	return s
}

// keptTails returns what is in StateDir/diverged.
func keptTails(t *testing.T, s *pgserver.Server) []timelines.TailInfo {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(s.Config.StateDir, "diverged", "*"))
	Check(t, "list", err)
	var kept []timelines.TailInfo
	for _, dir := range all {
		var i timelines.TailInfo
		b, err := os.ReadFile(filepath.Join(dir, "about.json"))
		if err == nil {
			err = json.Unmarshal(b, &i)
		}
		Check(t, "about.json", err)
		for _, name := range i.Files {
			if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
				t.Error(err)
			}
		}
		kept = append(kept, i)
	}
	return kept
}

// This node continued alone, and its PostgreSQL was restarted, which begins a timeline. Then the
// other node was promoted by force, from its older position. Only this node has the writes in
// between.
func TestKeepDiverged_CoversAllTimelines(t *testing.T) {
	pgbin.Require(t)
	const mb = TailSegment
	s := withWAL(t, map[uint32]string{5: "3\t0/200000\tx\n4\t0/580000\tx\n"}, map[string]uint64{
		"000000040000000000000002": 2 * mb, "000000040000000000000003": 3 * mb, "000000040000000000000004": 4 * mb,
		"000000040000000000000005": 5 * mb,
		"000000050000000000000005": 5 * mb, "000000050000000000000006": 6 * mb,
		"000000050000000000000007": 2 * mb, // recycled
	})
	want := []string{
		"000000040000000000000003", "000000040000000000000004", "000000040000000000000005", "000000050000000000000005",
		"000000050000000000000006",
	}
	before, data := timelines.Span{
		Timeline: 3, End: 2 * mb,
	}, postgres.DataState{
		Timeline:        5,
		WALSegmentBytes: mb,
		Promotion:       postgres.Promotion{Epoch: 7, Timeline: 5},
	}
	for name, peer := range map[string]timelines.Peer{
		"the peer began the next timeline": {
			Timeline: 5, Flushed: 9 * mb, Forks: []timelines.Span{before, {Timeline: 4, End: 3*mb + 10}},
		},
		"and has moved to a later one": {
			Timeline: 6, Flushed: 9 * mb, Forks: []timelines.Span{before, {Timeline: 4, End: 3*mb + 10},
				{Timeline: 5, End: 8 * mb}},
		},
		"the peer is where it was left, not promoted": {Timeline: 4, Flushed: 3*mb + 10, Forks: []timelines.Span{before}},
	} {
		Check(t, name, os.RemoveAll(filepath.Join(s.Config.StateDir, "diverged")))
		Check(t, name, s.History.KeepDiverged(data, peer))
		kept := keptTails(t, s)
		if len(kept) != 1 || kept[0].ForkLSN != 3*mb+10 {
			t.Errorf("%s: %+v", name, kept)
			continue
		}
		slices.Sort(kept[0].Files)
		if d := cmp.Diff(want, kept[0].Files); d != "" {
			t.Errorf("%s: %s", name, d)
		}
	}
}

// A standby that was down for too long is cloned. It has nothing that its primary lacks, and must
// not evict what another clone has kept.
func TestKeepDiverged_SkipsStandbyWAL(t *testing.T) {
	pgbin.Require(t)
	const mb = TailSegment
	s := withWAL(t, map[uint32]string{2: "1\t0/80000\tx\n"}, map[string]uint64{"000000020000000000000001": mb})
	peer := timelines.Peer{Timeline: 2, Flushed: 9 * mb, Forks: []timelines.Span{{Timeline: 1, End: mb / 2}}}
	for name, c := range map[string]struct {
		promotion postgres.Promotion
		kept      int
	}{
		"always a standby":                    {postgres.Promotion{}, 0},
		"promoted before the present primary": {postgres.Promotion{Epoch: 1, Timeline: 1}, 0},
		"it began a timeline of that number":  {postgres.Promotion{Epoch: 1, Timeline: 2}, 1},
		"perhaps it did":                      {postgres.Promotion{Epoch: 1}, 1},
	} {
		Check(t, name, os.RemoveAll(filepath.Join(s.Config.StateDir, "diverged")))
		Check(t, name,
			s.History.KeepDiverged(postgres.DataState{Timeline: 2, WALSegmentBytes: mb, Promotion: c.promotion}, peer))
		if kept := keptTails(t, s); len(kept) != c.kept {
			t.Errorf("%s: kept %+v", name, kept)
		}
	}
}

// A rewind or a clone that fails is retried. If each attempt left its partial copy, the disk would
// soon fill up.
func TestKeepDiverged_RemovesPartialCopy(t *testing.T) {
	pgbin.Require(t)
	s := withWAL(t, nil, map[string]uint64{"000000010000000000000001": TailSegment})
	var err error
	OnFullDisk(t, func() {
		err = s.History.KeepDiverged(postgres.DataState{Timeline: 1, WALSegmentBytes: TailSegment},
			timelines.Peer{Timeline: 2, Flushed: 1 << 30, Forks: []timelines.Span{{Timeline: 1, End: TailSegment + 10}}})
	})
	if err == nil {
		t.Fatal("it was kept: test precondition not met")
	}
	if left, err := os.ReadDir(filepath.Join(s.Config.StateDir, "diverged")); err != nil || len(left) > 0 {
		t.Errorf("left after the failure: %v, %v", left, err)
	}
}

// Machines without a battery-backed clock boot with an old time.
func TestKeepDiverged_KeepsNewestAfterClockStepsBack(t *testing.T) {
	pgbin.Require(t)
	s := withWAL(t, nil, map[string]uint64{"000000010000000000000001": TailSegment})
	for _, later := range []string{"29990101T000000.000", "29990102T000000.000", "29990103T000000.000"} {
		Check(t, "an earlier tail", os.MkdirAll(filepath.Join(s.Config.StateDir, "diverged", later), 0o700))
	}
	Check(
		t,
		"keep",
		s.History.KeepDiverged(postgres.DataState{Timeline: 1, WALSegmentBytes: TailSegment},
			timelines.Peer{Timeline: 2, Flushed: 1 << 30, Forks: []timelines.Span{{Timeline: 1, End: TailSegment + 10}}}),
	)
	left, err := filepath.Glob(filepath.Join(s.Config.StateDir, "diverged", "*"))
	Check(t, "look", err)
	if len(left) != timelines.KeepTails || strings.Contains(left[0], "2999") || strings.Contains(left[1], "29990101") {
		t.Errorf("left: %q", left)
	}
}
