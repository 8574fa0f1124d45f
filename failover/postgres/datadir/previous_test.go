package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"kineshim/failover/postgres"
	. "kineshim/failover/postgres/pgfixture"
	"kineshim/failover/postgres/statedir"
	"kineshim/internal/damage"
	"kineshim/internal/fsutil"
	"kineshim/testkit/testenv"
)

func TestClone_KeepsPreviousData(t *testing.T) {
	ctx := Context(t)
	portA, portB := testenv.Port(t), testenv.Port(t)
	a, b := NewNode(t, portA, portB).WithData(ctx), NewNode(t, portB, portA).WithData(ctx)
	a.StartPrimary(ctx, 1)
	previous := b.Config.DataDir + statedir.PreviousSuffix
	const plenty, little = 1 << 30, 150 << 20
	for _, c := range []struct {
		name    string
		damaged bool
		// free is the free space, unless it is 0 until the previous directory is gone.
		free int64
		err  error
		// kept names the case whose data is in the previous directory afterwards.
		kept string
	}{
		{"little space", false, little, nil, ""},
		{"first", true, plenty, nil, "first"},
		{"second", false, plenty, nil, "first"},
		{"no space, and damaged", true, 0, postgres.ErrNoRoom, "first"},
		{"no space", false, 0, nil, "no space"},
	} {
		Check(t, "label", os.WriteFile(filepath.Join(b.Config.DataDir, "label"), []byte(c.name), 0o600))
		var found damage.Finding
		if c.damaged {
			found.Scope = damage.Files
		}
		Check(t, "mark", b.MarkDamaged(found))
		b.Dir.Space = func(string) (fsutil.Usage, error) {
			if c.free == 0 && !hasFile(previous) {
				return fsutil.Usage{Free: plenty, Total: plenty}, nil
			}
			return fsutil.Usage{Free: c.free, Total: plenty}, nil
		}
		if err := b.Clone(ctx, "", nil); !errors.Is(err, c.err) {
			t.Fatalf("%s: %v, want %v", c.name, err, c.err)
		}
		if kept, _ := os.ReadFile(filepath.Join(previous, "label")); string(kept) != c.kept {
			t.Errorf("%s: kept %q, want %q", c.name, kept, c.kept)
		}
		if d, err := b.Inspect(ctx); err != nil || !d.Complete || c.err == nil && d.Damage.Scope != damage.None {
			t.Errorf("%s: %+v, %v", c.name, d, err)
		}
	}
	Check(t, "discard", errors.Join(b.DiscardPrevious(), b.DiscardPrevious()))
	if left, err := filepath.Glob(b.Config.DataDir + ".*"); err != nil || len(left) > 0 {
		t.Errorf("left: %q, %v", left, err)
	}
}
