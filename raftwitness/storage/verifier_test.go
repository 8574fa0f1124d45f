package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/raftwitness/votertest"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

func appendEntries(t *testing.T, s anyStore, term, from, to uint64) {
	var entries []*raft.Log
	for i := from; i <= to; i++ {
		entries = append(entries, &raft.Log{Index: i, Term: term, Data: bytes.Repeat([]byte{byte(i)}, 200)})
	}
	must(t, errors.Join(s.SetUint64(TermKey, term), s.Set(voteCandidateKey, fmt.Append(nil, "a-", term)),
		s.StoreLogs(entries)))
}

// dump returns everything that Raft could read.
func dump(s anyStore) (string, error) {
	first, err1 := s.FirstIndex()
	last, err2 := s.LastIndex()
	term, err3 := s.GetUint64(TermKey)
	vote, err4 := s.Get(voteCandidateKey)
	err := errors.Join(err1, err2, err3, err4)
	all := fmt.Append(nil, first, last, term, vote)
	for i := first; i <= last && err == nil; i++ {
		var l raft.Log
		err = s.GetLog(i, &l)
		all = append(fmt.Append(all, l.Index, l.Term, l.Type), l.Data...)
	}
	return string(all), err
}

func TestStore_NeverReturnsDamagedContent(t *testing.T) {
	dir := votertest.MemoryDir(t)
	path := filepath.Join(dir, "raft.db")
	s, err := Open(path)
	must(t, err)
	appendEntries(t, s, 1, 1, 40)
	older := votertest.Files(t, dir)["raft.db"]
	appendEntries(t, s, 2, 41, 80)
	must(t, s.DeleteRange(1, 10))
	want, err := dump(s)
	must(t, errors.Join(err, s.Close()))
	intact := votertest.Files(t, dir)

	detected := 0
	for seed := range votertest.DamageSeeds(600) {
		rng := rand.New(rand.NewPCG(seed, 0))
		kind, running := votertest.DamageKinds[rng.IntN(len(votertest.DamageKinds))], rng.IntN(2) == 0
		votertest.Restore(t, dir, intact)
		check := func(s *Store, err error) {
			got := ""
			if err == nil {
				got, err = dump(s)
				must(t, s.Close())
			}
			if err != nil {
				detected++
			}
			if err == nil && got != want || err != nil && !strings.Contains(err.Error(), "raft.db is damaged") {
				t.Errorf("seed %d, %s, running %v: wrong content, or error %v", seed, kind, running, err)
			}
		}
		if running {
			s, err = Open(path)
			must(t, err)
		}
		votertest.Damage(t, rng, path, kind, older)
		if running {
			check(s, nil)
		}
		check(Open(path))
	}
	if t.Logf("%d refusals", detected); detected == 0 {
		t.Error("no damage was detected")
	}
}

func TestStore_DoesNotWriteOverDamage(t *testing.T) {
	s, _ := openCounted(t, func() error { return nil })
	appendEntries(t, s, 1, 1, 1)
	b, err := os.ReadFile(s.verifier.path)
	must(t, err)
	must(t, os.WriteFile(s.verifier.path, bytes.ReplaceAll(b, []byte("a-1"), []byte("b-1")), 0o600))
	if err := s.StoreLog(&raft.Log{Index: 2}); err == nil || s.Damage() == nil || !s.Unwritable() {
		t.Errorf("error %v, damage %v", err, s.Damage())
	}
	<-s.Damaged()
}

func TestOpen_AcceptsWhatIsNotDamage(t *testing.T) {
	for name, change := range map[string]func(t *testing.T, path string){
		"an older version has written": func(t *testing.T, path string) {
			s, err := raftboltdb.NewBoltStore(path)
			must(t, err)
			appendEntries(t, s, 2, 41, 50)
			must(t, s.Close())
		},
		"a transaction was interrupted before its meta page": func(t *testing.T, path string) {
			before := votertest.Files(t, filepath.Dir(path))
			s, err := raftboltdb.NewBoltStore(path) // one transaction
			must(t, err)
			must(t, s.Close())
			after := votertest.Files(t, filepath.Dir(path))
			copy(after["raft.db"], before["raft.db"][:2*os.Getpagesize()])
			votertest.Restore(t, filepath.Dir(path), after)
		},
		"the checksum file is damaged": func(t *testing.T, path string) {
			must(t, os.WriteFile(path+summarySuffix, bytes.Repeat([]byte{1}, 20), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(votertest.MemoryDir(t), "raft.db")
			s, err := Open(path)
			must(t, err)
			appendEntries(t, s, 1, 1, 40)
			must(t, s.Close())
			change(t, path)
			s, err = Open(path)
			must(t, err)
			_, err = dump(s)
			must(t, errors.Join(err, s.Close()))
		})
	}
}
