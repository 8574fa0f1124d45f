package storage

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var voteTermKey, voteCandidateKey = []byte("LastVoteTerm"), []byte("LastVoteCand")

type anyStore interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// Released versions use raft-boltdb or its format, so each must read what the other has written.
func TestStore_SharesItsFormatWithRaftBoltDB(t *testing.T) {
	ours := func(path string) (anyStore, error) { return Open(path) }
	theirs := func(path string) (anyStore, error) { return raftboltdb.NewBoltStore(path) }
	for name, open := range map[string][2]func(string) (anyStore, error){
		"upgrade": {theirs, ours}, "downgrade": {ours, theirs},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "raft.db")
			var entries []*raft.Log
			for i := range uint64(600) { // several pages
				entries = append(entries, &raft.Log{
					Index: i + 1, Term: 7, Type: raft.LogBarrier, Data: []byte("data"), Extensions: []byte{0xff, 0},
					AppendedAt: time.Unix(1700000000, 5).UTC(),
				})
			}
			s, err := open[0](path)
			must(t, err)
			must(t, errors.Join(s.StoreLogs(entries), s.DeleteRange(1, 250), s.DeleteRange(400, 600),
				s.SetUint64(TermKey, 7), s.Set(voteCandidateKey, []byte("a-1")), s.Close()))

			s, err = open[1](path)
			must(t, err)
			defer s.Close()
			first, _ := s.FirstIndex()
			last, _ := s.LastIndex()
			term, _ := s.GetUint64(TermKey)
			vote, _ := s.Get(voteCandidateKey)
			if first != 251 || last != 399 || term != 7 || string(vote) != "a-1" {
				t.Errorf("entries %d to %d, term %d, vote %q", first, last, term, vote)
			}
			var got raft.Log
			must(t, s.GetLog(300, &got))
			if d := cmp.Diff(entries[299], &got); d != "" {
				t.Error(d)
			}
			if err := s.GetLog(250, &got); err != raft.ErrLogNotFound {
				t.Errorf("deleted entry: %v", err)
			}
			if _, err := s.GetUint64(voteTermKey); err == nil || err.Error() != "not found" {
				t.Errorf("missing key: %v", err)
			}
		})
	}
}

// openCounted opens a store whose transactions are counted and then call disk.
func openCounted(t *testing.T, disk func() error) (*Store, *int) {
	s, err := Open(filepath.Join(t.TempDir(), "raft.db"))
	must(t, err)
	t.Cleanup(func() { s.Close() })
	writes := new(int)
	s.BeforeWrite = func() error { *writes++; return disk() }
	return s, writes
}

func TestStore_WritesEachChangeBeforeItReturns(t *testing.T) {
	s, writes := openCounted(t, func() error { return nil })
	for i, set := range []func() error{
		func() error { return s.SetUint64(TermKey, 2) },
		func() error { return s.SetUint64(voteTermKey, 2) },
		func() error { return s.Set(voteCandidateKey, []byte("a-1")) },
	} {
		if must(t, errors.Join(set(), set())); *writes != i+1 { // an unchanged value needs no write
			t.Errorf("%d transactions after %d changes", *writes, i+1)
		}
	}
}

func checkFor(s *Store, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(2 * time.Second) {
		s.Check()
	}
}

func TestCheck_WritesEveryTenMinutesAndFindsFailingDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fault error
		s, writes := openCounted(t, func() error { return fault })
		if checkFor(s, 25*time.Minute); *writes != 2 || s.Problem() != "" {
			t.Errorf("%d writes, problem %q", *writes, s.Problem())
		}
		fault = syscall.EIO
		if checkFor(s, 10*time.Minute); !strings.Contains(s.Problem(), "not writable") {
			t.Errorf("failing: %q", s.Problem())
		}
		fault = nil
		if checkFor(s, 8*time.Second); s.Problem() != "" {
			t.Errorf("recovered: %q", s.Problem())
		}
	})
}

func TestCheck_DistinguishesPauseFromSlowAndHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delay := 4 * time.Second
		s, _ := openCounted(t, func() error { time.Sleep(delay); return nil })
		must(t, s.SetUint64(TermKey, 1))
		if s.Problem() != "" {
			t.Errorf("after one slow write: %q", s.Problem())
		}
		if s.Check(); !strings.Contains(s.Problem(), "too slow") {
			t.Errorf("after two: %q", s.Problem())
		}
		delay = 0
		if checkFor(s, 35*time.Second); s.Problem() != "" {
			t.Errorf("recovered: %q", s.Problem())
		}
		delay = time.Minute
		go s.SetUint64(TermKey, 2)
		if checkFor(s, 8*time.Second); !strings.Contains(s.Problem(), "not responded") {
			t.Errorf("hung: %q", s.Problem())
		}
		time.Sleep(delay)
	})
}

func TestCheck_FindsReplacedFileWithoutWriting(t *testing.T) {
	s, writes := openCounted(t, func() error { return nil })
	must(t, errors.Join(os.Remove(s.verifier.path), os.WriteFile(s.verifier.path, nil, 0o600)))
	if s.Check(); !strings.Contains(s.Problem(), "replaced") || *writes != 0 {
		t.Errorf("%d writes, problem %q", *writes, s.Problem())
	}
}
