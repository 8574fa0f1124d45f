package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	core "k8s.io/api/core/v1"

	"kineshim/internal/fsutil"
	"kineshim/internal/k3s/k3sdata"
	"kineshim/volumes"
	"kineshim/volumes/guard"
)

// journalPrefix is followed by a claim's UID. The journal is in the datastore, so that the other server
// can take over, and a rollback leaves no claim without either its PV or a copy of it.
const journalPrefix = "/kineshim/volumes/restores/"

// journal exists from before a claim's PV is changed until the new one is bound. It is a stored format.
type journal struct {
	PV     *core.PersistentVolume `json:"pv"`
	From   string                 `json:"from"`
	Backup string                 `json:"backup"`
	// Target is the directory with that backup's files, before and after it is renamed.
	Target volumes.Source `json:"target"`
}

func (r Restorer) readJournal(ctx context.Context, uid string) (j journal, err error) {
	value, err := k3sdata.Value(ctx, r.KV, journalPrefix+uid)
	if value == nil {
		return j, err
	}
	if err := json.Unmarshal(value, &j); err != nil {
		return j, fmt.Errorf("read %s: %w", journalPrefix+uid, err)
	}
	return j, nil
}

// Run carries out a plan. After an error or a crash, a new plan for the same request continues it.
func (r Restorer) Run(ctx context.Context, p *Plan) error {
	for _, it := range p.Items {
		lock, err := r.Host.Lock(ctx, it.UID, func() {
			fmt.Fprintf(r.Out, "Waiting for a backup or restore of %s.\n", it.Ref())
		})
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	unbound := slices.DeleteFunc(slices.Clone(p.Items), func(it *Item) bool { return it.bound })
	// Each step is done for all claims before the next, so no pod sees old files beside restored ones.
	for _, step := range []struct {
		do    func(context.Context, *Item) error
		items []*Item
	}{
		{r.extract, unbound}, {r.save, unbound}, {r.unbind, unbound}, {r.stopPods, unbound}, {r.install, unbound},
		{r.adopt, p.Items},
		{func(ctx context.Context, it *Item) error { return r.bind(ctx, it, p.node) }, unbound},
		{r.finish, p.Items},
	} {
		for _, it := range step.items {
			if err := step.do(ctx, it); err != nil {
				return fmt.Errorf("%s: %w", it.Ref(), err)
			}
		}
	}
	return nil
}

// save stores the manifests for the operator, and the journal. The extraction may have taken hours, so it
// repeats the plan's checks.
func (r Restorer) save(ctx context.Context, it *Item) error {
	if _, err := r.podsToStop(ctx, it); err != nil {
		return err
	}
	if err := r.requireUnchanged(ctx, it, it.PV.UID); err != nil {
		return err
	}
	it.PV.SetGroupVersionKind(core.SchemeGroupVersion.WithKind("PersistentVolume"))
	it.PVC.SetGroupVersionKind(core.SchemeGroupVersion.WithKind("PersistentVolumeClaim"))
	manifests, err := json.MarshalIndent(fields{"apiVersion": "v1", "kind": "List", "items": []any{it.PV, it.PVC}},
		"", "  ")
	if err != nil {
		return err
	}
	path := filepath.Join(r.Host.StateDir, "replaced", url.PathEscape(string(it.PV.UID))+".json")
	if err := fsutil.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := fsutil.WriteDurably(path, manifests, 0o600); err != nil {
		return err
	}
	fmt.Fprintf(r.Out, "The manifests of %s are saved in %s\n", it.Ref(), path)
	value, err := json.Marshal(journal{it.PV, it.Server, it.Backup.ID, it.target})
	if err != nil {
		return err
	}
	return k3sdata.Set(ctx, r.KV, journalPrefix+it.UID, value)
}

func (r Restorer) install(ctx context.Context, it *Item) error {
	switch j, err := r.readJournal(ctx, it.UID); {
	case err != nil:
		return err
	case !j.Target.Is(it.target):
		return fmt.Errorf("a restore on another server than %s has taken over", r.Host.Server)
	}
	if err := r.requireUnchanged(ctx, it, ""); err != nil || it.installed {
		return err
	}
	if err := guard.SetAside(r.Host, it.Path, r.Out); err != nil {
		return err
	}
	return guard.Install(r.Host, it.target.Path, it.Path)
}

func (r Restorer) adopt(ctx context.Context, it *Item) error {
	if err := r.requireUnchanged(ctx, it, it.PV.UID); err != nil { // it may have moved during the confirmation
		return err
	}
	known, err := r.Host.Known(ctx, r.KV, r.Backups)
	if err != nil {
		return err
	}
	if err := r.Host.Adopt(ctx, r.KV, known, it.Claim, it.Path); err != nil {
		return err
	}
	work, err := r.workDir(it)
	if err != nil {
		return err
	}
	return os.RemoveAll(work)
}

func (r Restorer) finish(ctx context.Context, it *Item) error {
	if err := r.awaitPhase(ctx, it, core.ClaimBound); err != nil {
		return err
	}
	return k3sdata.Set(ctx, r.KV, journalPrefix+it.UID, nil)
}
