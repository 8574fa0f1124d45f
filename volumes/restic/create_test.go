package restic

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/backup/backuptest"
	"kineshim/backup/store"
)

// mortal is one server's view of a store that overwrites, like S3. Its calls take a random time, and
// all fail after some number of them.
type mortal struct {
	store.Tree
	shared *backuptest.Store
	random *rand.Rand
	calls  int
}

func (m *mortal) dead() bool {
	time.Sleep(time.Duration(m.random.IntN(100)) * time.Millisecond)
	m.calls--
	return m.calls < 0
}

func (m *mortal) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if m.dead() {
		return io.ErrClosedPipe
	}
	return m.shared.Put(ctx, name, content, size)
}

func (m *mortal) Delete(ctx context.Context, name string) error {
	if m.dead() {
		return io.ErrClosedPipe
	}
	return m.shared.Delete(ctx, name)
}

func (m *mortal) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return m.shared.Get(ctx, name)
}

func (m *mortal) ListFolder(ctx context.Context, folder string) ([]store.Object, error) {
	if m.dead() {
		return nil, io.ErrClosedPipe
	}
	return m.shared.ListAfter(ctx, folder+"/")
}

func TestCreate_KeyFitsConfigDespiteRacesAndDeaths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range 300 {
			shared := new(backuptest.Store)
			create := func(server, calls int) error {
				view := &mortal{shared: shared, random: rand.New(rand.NewPCG(uint64(seed), uint64(server))), calls: calls}
				r := &Repository{options: Options{Cluster: cluster}, store: view}
				id := fmt.Sprintf("%064d", server)
				files := []file{{kind: keys, id: id}, {kind: config, content: []byte(id)}}
				return r.alone(t.Context(), func(ctx context.Context) error { return r.install(ctx, files) })
			}
			var other sync.WaitGroup
			other.Go(func() { _ = create(1, seed%15) }) // it may die
			err := create(2, 1000)
			other.Wait()
			check(t, err)
			stored, err := shared.ListAfter(t.Context(), "volumes/c1/keys/")
			owner := string(shared.Set("volumes/c1/config", nil))
			if err != nil || len(stored) != 1 || path.Base(stored[0].Name) != owner {
				t.Fatalf("seed %d: the config is from %q, and the keys are %v (%v)", seed, owner, stored, err)
			}
		}
	})
}
