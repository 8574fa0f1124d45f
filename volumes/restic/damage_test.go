package restic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"kineshim/backup/store"
	"kineshim/backup/store/storetest"
)

func wantOrdinaryFailure(t *testing.T, err error, text string) {
	t.Helper()
	storetest.WantError(t, err, text)
	if _, ok := errors.AsType[*DamagedError](err); ok {
		t.Fatalf("got %v, want an error that doesn't blame the backup", err)
	}
}

func TestRestore_NamesExactlyTheDamagedFiles(t *testing.T) {
	to := t.TempDir()
	f := longFixture(t, to)
	f.backup() // These files are in another pack.
	for i := range 6 {
		name := fmt.Sprint("photo: \n", i)
		f.fill(name, []int{100 << 10, 2 << 20}[i%2])
		check(t, os.Link(f.source.Dir+"/"+name, f.source.Dir+"/"+name+" linked"))
	}
	id := f.backup().ID
	source := describe(t, f.source.Dir)

	packs, err := f.list(t.Context(), data)
	check(t, err)
	largest := slices.MaxFunc(packs, func(a, b entry) int { return cmp.Compare(a.Size, b.Size) })
	pack := filepath.Join(to, f.name(data, largest.ID))
	intact, err := os.ReadFile(pack)
	check(t, err)
	flipped := slices.Clone(intact)
	flipped[len(flipped)/2] ^= 1

	var dir string
	for damage, content := range map[string][]byte{
		"flipped": flipped, "zeroed": make([]byte, len(intact)), "truncated": intact[:len(intact)/2], "missing": nil,
	} {
		check(t, os.RemoveAll(pack))
		if content != nil {
			check(t, os.WriteFile(pack, content, 0o644))
		}

		dir = t.TempDir()
		err := f.Restore(t.Context(), id, dir, nil)
		damaged, ok := errors.AsType[*DamagedError](err)
		if !ok {
			t.Fatalf("%s: got %v, want a DamagedError", damage, err)
		}

		var differing []string
		extracted := describe(t, damaged.Dir)
		for name, want := range source {
			if extracted[name] != want {
				differing = append(differing, name[1:])
			}
		}
		slices.Sort(differing)
		if !slices.Equal(damaged.Files, differing) || slices.Contains(differing, "file") {
			t.Errorf("%s: got the files %q, want %q, and only photos", damage, damaged.Files, differing)
		}
	}

	wantOrdinaryFailure(t, f.Restore(t.Context(), id, mountTmpfs(t, "256k")+"/volume", nil), "There were")

	check(t, os.WriteFile(pack, intact, 0o644))
	check(t, f.Restore(t.Context(), id, dir, nil))
	wantTree(t, dir, source)
}

// packReads calls a function before a part of a pack is read.
type packReads struct {
	store.Tree
	before func() error
}

func (p packReads) GetRange(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	if err := p.before(); err != nil {
		return nil, store.Permanent(err)
	}
	return p.Tree.GetRange(ctx, name, offset, length)
}

func TestRestore_ConcurrentPruneIsNoDamage(t *testing.T) {
	f := longFixture(t, t.TempDir())
	f.fill("large", 4<<20)
	first := f.backup()
	f.fill("large", 1)
	second := f.backup()
	check(t, f.Forget(t.Context(), []string{first.ID}))

	reader := open(t, f.options)
	reader.store = packReads{reader.store, sync.OnceValue(func() error { return f.Prune(t.Context()) })}
	dir := t.TempDir()
	check(t, reader.Restore(t.Context(), second.ID, dir, nil))
	wantTree(t, dir, describe(t, f.source.Dir))
}

func TestDamagedFiles_RequiresThatDamageExplainsEverything(t *testing.T) {
	const damage = "ignoring error for /view/a: ciphertext verification failed\n"
	const end = "Fatal: There were 2 errors\n\n"
	for rest, want := range map[string][]string{
		"ignoring error for /view/a: lchown /x/view/a: no such file or directory\n" + end:    {"a"},
		"ignoring error for /view/a: xattr.Set /a user.x: no such file or directory\n" + end: {"a"},
		"ignoring error for /view/b: lchown /x/view/b: no such file or directory\n" + end:    nil,
		"ignoring error for /view/a: write /x/view/a: no space left on device\n" + end:       nil,
		"ignoring error for /view: ciphertext verification failed\n" + end:                   nil,

		end: nil, // One error is unknown.
		"":  nil, // restic was killed.
	} {
		if got := damagedFiles(fileFailures(damage + rest)); !slices.Equal(got, want) {
			t.Errorf("with %q, got %q, want %q", rest, got, want)
		}
	}
}
