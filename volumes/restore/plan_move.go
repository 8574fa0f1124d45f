package restore

import (
	"cmp"
	"fmt"

	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/workloads/rules"
)

// planMove finds each claim's current files, and returns the claims that aren't here yet. A move
// that was interrupted on its way to the other server is undone in the same way.
func (r Restorer) planMove(p *Plan, selected Application) (Application, error) {
	app := selected.those(func(it *Item) bool { return it.Server != r.Host.Server || it.interrupted() })
	if len(app) == 0 {
		p.note("already on this server: %s", selected)
	}

	for _, it := range app {
		if err := r.locateFiles(p, it); err != nil {
			return nil, err
		}
		if it.Holder == "" {
			continue
		}

		if err := p.checkHolder(app, it); err != nil {
			return nil, err
		}
		if e := p.known[it.UID]; e.Last != nil && e.UnusedAt.IsZero() { // an estimate, until the holder answers
			it.Backup = volumes.Backup{Bytes: e.Last.Bytes, DiskBytes: e.Last.DiskBytes, Files: e.Last.Files}
		}
	}
	return app, nil
}

// locateFiles sets it.Holder, unless the claim's current files are on this server.
func (r Restorer) locateFiles(p *Plan, it *Item) error {
	if it.interrupted() && it.unfinished.Operation != volumes.Move {
		return fmt.Errorf("a %s of %s was interrupted. To keep the files that %s has, run there: "+
			"sudo shimctl volumes release %[2]s\nOtherwise, first finish it on %[4]s",
			cmp.Or(it.unfinished.Operation, volumes.Restore), it.Ref(), it.unfinished.From, it.unfinished.Target.Server)
	}

	source := p.known[it.UID].Source
	hasSource := source.Generation > 0
	holder := it.Server
	if hasSource {
		holder = source.Server
	}

	switch {
	case holder != it.Server && !it.lost: // pods may have written to both directories
		return fmt.Errorf("%s is bound to %s, but its recorded files are on %s. On the server that has the right "+
			"ones, run: sudo shimctl volumes release %[1]s", it.Ref(), it.Server, holder)
	case holder == r.Host.Server && hasSource && !it.Here.Is(source):
		return fmt.Errorf("%s isn't the directory that had the files of %s. %s", it.Path, it.Ref(), it.Remedy())
	case holder == r.Host.Server:
		it.installed = it.present()
		return nil
	}

	fetched, err := r.findFetched(it, source)
	if !fetched {
		it.Holder = holder
	}
	return err
}

// findFetched looks for the final snapshot that an interrupted attempt has extracted. That is only
// current if the claim has had no PV since, with which pods could write on the source again. A restore
// of the datastore can bring back the journal from before the way back, but not the old generation.
func (r Restorer) findFetched(it *Item, source volumes.Source) (bool, error) {
	j := it.unfinished
	extracted := j.Target.Server == r.Host.Server && j.Target.Directory != ""
	if !extracted || !it.lost || j.Generation != source.Generation {
		return false, nil
	}

	it.installed = it.Here.Is(j.Target)
	if !it.installed {
		found, err := guard.Inspect(r.Host, j.Target.Path)
		if err != nil || !found.Is(j.Target) {
			return false, err
		}
	}

	it.Backup.ID = j.Backup
	it.target = j.Target
	return true, nil
}

// checkHolder refuses a claim that its server can't hand over.
func (p *Plan) checkHolder(app Application, it *Item) error {
	node := p.findNode(it.Holder)
	switch {
	case it.Excluded():
		return fmt.Errorf("%s is excluded from backups, but a move takes its files through their destination. "+
			"To allow that: sudo k3s kubectl -n %s annotate pvc %s %s-", it.Ref(), it.Namespace, it.Name,
			volumes.BackupAnnotation)
	case it.Uncovered != "" && !it.lost:
		return fmt.Errorf("%s can't be moved: it is %s", it.Ref(), it.Uncovered)
	case node == nil || !rules.Ready(node):
		return fmt.Errorf("the files of %s are on %s, whose Node isn't Ready. Bring it back, or if it is lost: "+
			"sudo shimctl volumes restore %s", it.Ref(), it.Holder, app)
	}
	return nil
}

// Fetches reports whether the plan needs the other server's files, and so the backup's destination.
func (p *Plan) Fetches() bool {
	for _, app := range p.Applications {
		if len(app.remote()) > 0 {
			return true
		}
	}
	return false
}

func (a Application) remote() Application {
	return a.those(func(it *Item) bool { return it.Holder != "" })
}
