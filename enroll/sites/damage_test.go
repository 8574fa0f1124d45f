package sites

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/netio/hostcache"
	"kineshim/raftwitness"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/memnet"
)

// startAndStop opens the only membership in dataDir, and returns its identity.
func startAndStop(dataDir string) (member.Identity, error) {
	log := slog.New(slog.DiscardHandler)
	all, err := Memberships(dataDir, log)
	if err != nil {
		return member.Identity{}, err
	}
	l, hosts := transport.NewListener(memnet.New(1).Listen("w"), log), hostcache.Open(dataDir, log)
	defer l.Close()
	defer hosts.Close()
	n, err := all[0].Open(raftwitness.Config{Listener: l, Dial: hosts.DialTimeout, Log: log})
	if err != nil {
		return member.Identity{}, err
	}
	stopped, cancel := context.WithCancel(context.Background())
	cancel()
	return all[0].Identity, n.Run(stopped)
}

func TestDamagedFile_WitnessStartsUnchangedOrNamesFileAndRemedy(t *testing.T) {
	dataDir := votertest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		id := votertest.Identities(votertest.Promise,
			map[string]string{"a": "127.0.0.1:0", "b": "127.0.0.1:0", "w": "127.0.0.1:0"})["w"]
		e, err := id.Enrolment(votertest.NewAuthority(t, id.ClusterID), time.Hour)
		if err == nil {
			err = e.Save(filepath.Join(dataDir, id.ClusterID))
		}
		if err == nil {
			_, err = startAndStop(dataDir)
		}
		if err != nil {
			t.Fatal(err)
		}
		intact := votertest.Files(t, dataDir)
		for _, file := range slices.Sorted(maps.Keys(intact)) {
			refused := 0
			for seed := range votertest.DamageSeeds(24) {
				kind := votertest.DamageKinds[seed%uint64(len(votertest.DamageKinds))]
				votertest.Restore(t, dataDir, intact)
				votertest.Damage(t, rand.New(rand.NewPCG(seed, 0)), filepath.Join(dataDir, file), kind, nil)
				got, err := startAndStop(dataDir)
				if err != nil {
					refused++
				}
				if err == nil && !reflect.DeepEqual(got, id) || err != nil &&
					!(strings.Contains(err.Error(), filepath.Base(file)) && strings.Contains(err.Error(), "witness replace")) {
					t.Errorf("%s, %s, seed %d: %+v, %v", file, kind, seed, got, err)
				}
			}
			t.Logf("%s: %d refusals", file, refused)
		}
	})
}
