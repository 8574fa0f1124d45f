package restore

import (
	"fmt"
	"slices"
	"time"

	"kineshim/backup/catalog"
	"kineshim/internal/process/service"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/workloads/rules"
)

// planRelease uses the directories that are here, or empty ones.
func (r Restorer) planRelease(app Application) error {
	for _, it := range app {
		if aside := guard.LastAside(r.Host, it.Path); aside != "" && !it.present() {
			return fmt.Errorf("%s would be empty, but it has files in %s. Delete any file at %s, and move them there, "+
				"or create an empty directory there. Then run this again", it.Ref(), aside, it.Path)
		}
		it.installed = it.present()
	}
	return nil
}

// skipsUnprotected reports, with a note, whether a server's restore has no backup of any claim of
// an application. That is no failure, provided that the application stays whole on its server.
func (r Restorer) skipsUnprotected(p *Plan, app Application) bool {
	if p.Operation != volumes.Restore || p.Server == "" {
		return false
	}

	for _, it := range app {
		e := p.known[it.UID]
		protected := !it.Excluded() && (e.Last != nil || !e.UnusedAt.IsZero() || r.hasBackup(it))
		if protected || it.interrupted() || it.Server != p.Server {
			return false
		}
	}
	if slices.ContainsFunc(p.otherClaims(app), func(other *Item) bool { return other.Server != p.Server }) {
		return false
	}

	p.note("NOT RESTORED, because it isn't backed up: %s. To do without: sudo shimctl volumes release %[1]s", app)
	return true
}

func (r Restorer) hasBackup(it *Item) bool {
	return slices.ContainsFunc(r.Backups, func(b volumes.Backup) bool { return b.Ref() == it.Ref() })
}

// planRestore chooses the backups, and returns the claims that aren't skipped.
func (r Restorer) planRestore(p *Plan, selected Application) (app Application, _ error) {
	if p.At.IsZero() && r.moveCanFinish(p, selected) {
		return nil, fmt.Errorf("a move was interrupted, and this server has the current files. "+
			"To lose nothing, run: sudo shimctl volumes move %s", selected)
	}

	for _, it := range selected {
		if r.skips(p, selected, it) {
			continue
		}
		if err := r.chooseFiles(p, it); err != nil {
			return nil, err
		}

		j := it.unfinished
		it.installed = it.present() && it.Here.Is(j.Target) && j.Backup == it.Backup.ID
		app = append(app, it)
	}

	r.adviseMove(p, app)
	return app, nil
}

// moveCanFinish reports whether an interrupted move needs nothing more from the other server.
func (r Restorer) moveCanFinish(p *Plan, app Application) bool {
	for _, it := range app {
		trial := *it
		if it.unfinished.Operation != volumes.Move || r.locateFiles(p, &trial) != nil || trial.Holder != "" {
			return false
		}
	}
	return true
}

// skips reports whether a claim is in use here, with files that the request doesn't mean to replace.
func (r Restorer) skips(p *Plan, app Application, it *Item) bool {
	if it.interrupted() || !it.present() || it.Server != r.Host.Server {
		return false
	}

	// The last attempt was killed between the deletions of two journals.
	if slices.ContainsFunc(app, func(other *Item) bool {
		return r.isRestored(p, other) && slices.Contains(other.unfinished.Application, it.Ref())
	}) {
		return true
	}

	intact := p.At.IsZero() && it.Here.Is(p.known[it.UID].Source)
	nothingBetter := it.Excluded() || (p.known[it.UID].Last == nil && !r.hasBackup(it))
	if !p.names(it) && (intact || nothingBetter) {
		p.note("%s is skipped, because its files are on this server. To replace them, name the claim", it.Ref())
		return true
	}
	return false
}

// isRestored reports whether an interrupted attempt at this request has bound the claim to its new
// directory. The pods may have written to it since.
func (r Restorer) isRestored(p *Plan, it *Item) bool {
	j := it.unfinished
	if !it.interrupted() || !it.boundTo(r.Host.Server) || !it.Here.Is(j.Target) {
		return false
	}
	if j.Backup == "" {
		return j.Operation == volumes.Restore
	}
	if p.At.IsZero() {
		return r.backupByID(j.Backup).ID != ""
	}

	wanted, err := Choose(r.Backups, it.Ref(), it.UID, p.At)
	return err == nil && wanted.ID == j.Backup
}

// backupByID returns the zero Backup if there is none.
func (r Restorer) backupByID(id string) volumes.Backup {
	if i := slices.IndexFunc(r.Backups, func(b volumes.Backup) bool { return b.ID == id }); i >= 0 {
		return r.Backups[i]
	}
	return volumes.Backup{}
}

// chooseFiles sets it.Backup, or leaves it zero for an empty directory.
func (r Restorer) chooseFiles(p *Plan, it *Item) error {
	e := p.known[it.UID]
	wantsLatest := !p.names(it) && p.At.IsZero()
	filesAreHere := it.present() && it.Here.Is(e.Source)
	inUseHere := it.present() && it.Server == r.Host.Server && !it.interrupted()
	unused := !e.UnusedAt.IsZero() && e.Last == nil && !it.Excluded() && !r.hasBackup(it)

	switch {
	case r.isRestored(p, it):
		it.Backup = r.backupByID(it.unfinished.Backup)
		p.note("this only finishes an interrupted restore of %s: its files and pods stay as they are", it.Ref())
	case wantsLatest && filesAreHere && it.unfinished.Operation == volumes.Move:
		return fmt.Errorf("the current files of %s are here already: run sudo shimctl volumes move %[1]s", it.Ref())
	case wantsLatest && filesAreHere && it.unfinished.Target.Server != r.Host.Server:
		return fmt.Errorf("the current files of %s are here already: run sudo shimctl volumes release %[1]s", it.Ref())
	case it.Excluded() && !p.names(it):
		return fmt.Errorf("%s is excluded from backups, and its application can't start without it. "+
			"To do without its files, run this first: sudo shimctl volumes release %[1]s", it.Ref())
	case unused && !inUseHere:
		p.note("%s had no files at %s. Any later ones stay on %s, in %s", it.Ref(), catalog.Format(e.UnusedAt),
			it.Server, it.Path)
	default:
		return r.chooseBackup(p, it)
	}
	return nil
}

func (r Restorer) chooseBackup(p *Plan, it *Item) (err error) {
	if it.Backup, err = Choose(r.Backups, it.Ref(), it.UID, p.At); err != nil {
		return err
	}

	e := p.known[it.UID]
	justRestored := e.Origin.Operation == volumes.Restore && time.Since(e.Origin.At) < 24*time.Hour
	if justRestored && it.Here.Is(e.Source) && !it.interrupted() {
		p.note("%s was ALREADY RESTORED at %s. Leave it out, unless you want to replace its files again", it.Ref(),
			catalog.Format(e.Origin.At))
	}
	if !p.At.IsZero() {
		return nil
	}

	if e.Last != nil && e.Last.ID != it.Backup.ID {
		p.note("a later backup of %s, from %s, is missing from the destination", it.Ref(), catalog.Format(e.Last.Time))
	}
	if !e.UnusedAt.IsZero() {
		p.note("%s was empty at %s, and gets its earlier files back. To keep it empty, run this first: "+
			"sudo shimctl volumes release %[1]s", it.Ref(), catalog.Format(e.UnusedAt))
	}
	if isCopy := it.present() && !it.Here.Empty && !it.Here.Is(e.Source); isCopy && !it.interrupted() {
		p.note("%s has files, which may be newer than the backup. To use them instead: sudo shimctl volumes release %s",
			it.Path, it.Ref())
	}
	r.noteNewerCopy(p, it)

	if err = Ambiguous(r.Backups, it.Backup); err != nil && p.Server != "" { // the server's last state is wanted
		p.note("%v", err)
		return nil
	}
	return err
}

// noteNewerCopy names a directory that was set aside, but was still in use after the chosen backup.
func (r Restorer) noteNewerCopy(p *Plan, it *Item) {
	e := p.known[it.UID]
	movedSince := e.Origin.Operation == volumes.Move && it.Backup.Generation < e.Source.Generation
	if movedSince && e.Origin.From != r.Host.Server && e.Origin.From != e.Source.Server {
		p.note("%s has moved since this backup, so %s may have a NEWER COPY: run sudo shimctl volumes there",
			it.Ref(), e.Origin.From)
	}

	switch aside := guard.AsideUsedAfter(r.Host, it.Path, it.Backup.Time); {
	case aside == "":
	case it.present():
		p.note("%s may have a NEWER COPY of %s than the backup", aside, it.Ref())
	default:
		p.note("%s may have a NEWER COPY of %s than the backup. To use it instead: "+
			"sudo rm -f %s && sudo mv -T %s %[3]s && sudo shimctl volumes release %[2]s",
			aside, it.Ref(), service.ShellQuote(it.Path), service.ShellQuote(aside))
	}
}

// adviseMove points out that a move would lose nothing.
func (r Restorer) adviseMove(p *Plan, app Application) {
	for _, it := range app {
		source := p.findNode(it.Server)
		sourceIsUp := it.Server != r.Host.Server && source != nil && rules.Ready(source)

		switch {
		case it.unfinished.Operation == volumes.Move:
			p.note("a move was interrupted. To lose no changes, try to finish it first: sudo shimctl volumes move %s", app)
		case sourceIsUp && !it.interrupted() && p.At.IsZero():
			p.note("%s is up. To lose no changes, run this instead: sudo shimctl volumes move %s", it.Server, app)
		}
	}
}
