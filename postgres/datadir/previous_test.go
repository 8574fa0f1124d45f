package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"kineshim/internal/damage"
	"kineshim/internal/fsutil"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/statedir"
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
		{"first", true, little, nil, "first"},
		{"second", false, plenty, nil, "first"},
		{"no space, and damaged", true, 0, postgres.ErrNoRoom, "first"},
		{"no space", false, 0, nil, "no space"},
	} {
		Check(t, "label", os.WriteFile(filepath.Join(b.Config.DataDir, "label"), []byte(c.name), 0o600))
		var found damage.Verdict
		if c.damaged {
			found = damage.Verdict{{Scope: damage.Files}}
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
		if d, err := b.Inspect(ctx); err != nil || !d.Complete || c.err == nil && d.Damage.Scope() != damage.None {
			t.Errorf("%s: %+v, %v", c.name, d, err)
		}
	}
	Check(t, "verify", b.MarkVerified(postgres.Verified{Keys: true}))
	b.Dir.Space = func(string) (fsutil.Usage, error) { return fsutil.Usage{Free: plenty, Total: plenty}, nil }
	Check(t, "clone", b.Clone(ctx, "", nil))
	if !hasFile(previous) || hasFile(filepath.Join(previous, "label")) {
		t.Error("a verified copy was deleted in favor of an older one")
	}
	Check(t, "discard", errors.Join(b.DiscardPrevious(), b.DiscardPrevious()))
	if left, err := filepath.Glob(b.Config.DataDir + ".*"); err != nil || len(left) > 0 {
		t.Errorf("left: %q, %v", left, err)
	}
}

func TestCloneDamaged_SetsAsideOnlyWithSpaceToSpare(t *testing.T) {
	ctx := Context(t)
	portA, portB := testenv.Port(t), testenv.Port(t)
	a, b := NewNode(t, portA, portB).WithData(ctx), NewNode(t, portB, portA).WithData(ctx)
	a.StartPrimary(ctx, 1)
	Check(t, "label", os.WriteFile(filepath.Join(b.Config.DataDir, "label"), nil, 0o600))
	usage := fsutil.Usage{Free: 150 << 20, Total: 1 << 30}
	b.Dir.Space = func(string) (fsutil.Usage, error) { return usage, nil }
	Check(t, "space for a clone that replaces the data", b.CheckCloneSpace(false))
	if err := b.CheckCloneSpace(true); !errors.Is(err, postgres.ErrNoRoom) {
		t.Errorf("the disk would stay nearly full: %v", err)
	}

	usage.Free = usage.Total
	Check(t, "clone", b.CloneDamaged(ctx, b.NextSetAside(), nil))
	Check(t, "clone again", b.Clone(ctx, "", nil))
	Check(t, "set the first clone aside", b.SetPreviousAside())
	Check(t, "discard", errors.Join(b.DiscardPrevious(), b.RemoveReplaced(ctx)))
	kept, err := b.ListSetAside()
	if err != nil || len(kept) != 2 || !hasFile(filepath.Join(kept[0], "label")) {
		t.Errorf("set aside: %q, %v", kept, err)
	}
}
