package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/volumes/restic"
	"kineshim/volumes/transfer"
)

// moveLock is the name of the lock that gives a server one move at a time.
const moveLock = "move"

var pastTense = map[volumes.Operation]string{
	volumes.Restore: "Restored %s on %s.\n", volumes.Release: "Released %s on %s.\n", volumes.Move: "Moved %s to %s.\n",
}

// Run carries out a plan, one application after the other, and continues after one has failed. After
// an error or a crash, a new plan for the same claims finishes them.
func (r Restorer) Run(ctx context.Context, p *Plan) error {
	running, err := r.Host.MarkOperation()
	if err != nil {
		return err
	}
	defer running.Close()

	if p.Fetches() {
		lock, err := r.Host.Lock(ctx, moveLock, func() { fmt.Fprintln(r.Out, "Waiting for another move.") })
		if err != nil {
			return err
		}
		defer lock.Close()
	}

	var failures error
	for i, app := range p.Applications {
		if i > 0 && p.Operation == volumes.Restore {
			fmt.Fprintln(r.Out, "If this is interrupted now, continue with:", p.command(slices.Concat(p.Applications[i:]...)))
		}

		o := &operation{Restorer: r, plan: p, app: app, begun: slices.ContainsFunc(app, (*Item).interrupted)}
		err := o.run(ctx)
		if err == nil {
			continue
		}

		failures = errors.Join(failures, fmt.Errorf("%w\n%s", err, o.remedy(err)))
		rest := slices.Concat(p.Applications[i+1:]...)
		if len(rest) == 0 {
			break
		}

		// A move that fails after stopping one application would probably stop the next one too.
		if ctx.Err() != nil || (p.Operation == volumes.Move && o.begun) || errors.Is(err, transfer.ErrNoAnswer) {
			return fmt.Errorf("%w\nNot attempted: %s", failures, rest)
		}
		fmt.Fprintf(r.Out, "FAILED: %v\nContinuing with the other applications.\n", err)
	}
	return failures
}

// operation is the restore, release or move of one application.
type operation struct {
	Restorer
	plan *Plan
	app  Application
	// begun means that this or an earlier attempt may have stopped the pods.
	begun bool
	// saved means that this attempt has begun to write its journals.
	saved bool
}

// step is a part of an operation, for one claim.
type step func(context.Context, *Item) error

// each does a step for all claims before the next step, so that no pod sees old files beside new ones.
func (a Application) each(ctx context.Context, steps ...step) error {
	for _, do := range steps {
		for _, it := range a {
			if err := do(ctx, it); err != nil {
				return fmt.Errorf("%s: %w", it.Ref(), err)
			}
		}
	}
	return nil
}

func (o *operation) run(ctx context.Context) error {
	if err := o.rebind(ctx); err != nil {
		return err
	}

	// The claims are no longer locked, so the way back and the scheduled backups needn't wait for this.
	if o.plan.Operation == volumes.Move {
		if err := o.app.each(ctx, o.awaitReady); err != nil {
			return notReadyError{err}
		}
		o.backUpArrivals(ctx)
	}

	for _, it := range o.app {
		fmt.Fprintf(o.Out, pastTense[o.plan.Operation], it.Ref(), o.Host.Server)
	}
	return nil
}

// rebind leaves the claims bound to this server, with the wanted files.
func (o *operation) rebind(ctx context.Context) error {
	ownRequests := transfer.Key{KV: o.KV, Source: o.Host.Server}
	for _, it := range o.app {
		if err := ownRequests.Cancel(ctx, it.Claim); err != nil {
			return err
		}

		lock, err := o.Host.Lock(ctx, it.UID, func() {
			fmt.Fprintf(o.Out, "Waiting for a backup or restore of %s.\n", it.Ref())
		})
		if err != nil {
			return err
		}
		defer lock.Close()
	}

	if err := o.requireSourceDown(ctx); err != nil {
		return err
	}

	if o.plan.Operation == volumes.Move {
		stop := o.startHeartbeat(ctx)
		defer stop()
	}

	unbound := o.app.unbound()
	if err := o.replaceFiles(ctx, unbound); err != nil {
		return err
	}
	if err := o.app.each(ctx, o.adopt); err != nil {
		return err
	}
	if err := unbound.each(ctx, o.bind); err != nil {
		return err
	}
	return o.app.each(ctx, o.finish)
}

// replaceFiles leaves the claims without PVs and pods, and with the wanted files at their paths.
func (o *operation) replaceFiles(ctx context.Context, app Application) error {
	if err := app.each(ctx, o.checkMounts, o.keepFetched, o.prepareIfWanted); err != nil {
		return err
	}

	stop := o.stop
	if len(app.remote()) > 0 {
		stop = o.stopAndFetch
	}
	if err := stop(ctx, app); err != nil {
		return err
	}
	return app.each(ctx, o.install)
}

// prepareIfWanted spares a recovery its remaining downloads once it is called off.
func (o *operation) prepareIfWanted(ctx context.Context, it *Item) error {
	if o.plan.Recovery != nil && it != o.app[0] {
		if err := o.requireSourceDown(ctx); err != nil {
			return err
		}
	}
	return o.prepare(ctx, it)
}

// stop stops the claims' pods, and keeps them from starting anywhere.
func (o *operation) stop(ctx context.Context, app Application) error {
	if err := o.requireSourceDown(ctx); err != nil {
		return err
	}
	if err := app.each(ctx, o.recheck); err != nil {
		return err
	}

	o.begun, o.saved = true, true
	return app.each(ctx, o.save, o.deletePV, o.stopPodsPatiently)
}

// deletePV takes the last look at the source.
func (o *operation) deletePV(ctx context.Context, it *Item) error {
	if err := o.retain(ctx, it); err != nil {
		return err
	}
	if err := o.requireSourceDown(ctx); err != nil {
		return err
	}

	it.deleted = true
	return o.unbind(ctx, it)
}

// recheck repeats the plan's checks, because the transfers may have taken hours.
func (r Restorer) recheck(ctx context.Context, it *Item) error {
	pods, err := r.podsToStop(ctx, it)
	if err != nil {
		return err
	}

	it.readyPods = max(it.readyPods, countReady(pods))
	return r.requireUnchanged(ctx, it, it.PV.UID)
}

func (o *operation) install(ctx context.Context, it *Item) error {
	if err := o.requireOwnJournal(ctx, it); err != nil {
		return err
	}
	if err := o.requireUnchanged(ctx, it, ""); err != nil || it.installed {
		return err
	}
	return o.putInPlace(it)
}

func (o *operation) putInPlace(it *Item) error {
	if err := guard.SetAside(o.Host, it.Path, o.Out); err != nil {
		return err
	}
	if err := guard.MarkIfMoved(o.Host, it.Here.Source, o.plan.known[it.UID]); err != nil {
		return err
	}
	return guard.Install(o.Host, it.target.Path, it.Path)
}

// adopt makes the installed directory the claim's source.
func (o *operation) adopt(ctx context.Context, it *Item) error {
	if err := o.requireUnchanged(ctx, it, it.PV.UID); err != nil { // it may have moved during the confirmation
		return err
	}

	origin := volumes.Origin{Operation: o.plan.Operation, At: time.Now(), From: it.Server, LastAlive: o.plan.lastAlive()}
	if origin.Operation == volumes.Move {
		origin.ReadyPods = it.readyPods
	}
	if it.bound && it.interrupted() {
		origin.From = it.unfinished.From
	}
	if origin.Operation == volumes.Restore {
		origin.BackupTime = it.Backup.Time
	}
	if err := o.Host.Adopt(ctx, o.KV, o.plan.known, it.Claim, it.Path, origin); err != nil {
		return err
	}

	return o.removeDownload(it)
}

// command returns the command that repeats the request for some claims. It must not name those that
// are done, because it would restore them again.
func (q Request) command(claims Application) string {
	return fmt.Sprintf("sudo shimctl volumes %s %s%s", q.Operation, claims, q.Flags)
}

// remedy says how to continue after a failure.
func (o *operation) remedy(err error) string {
	command := o.plan.command(o.app)
	_, damaged := errors.AsType[*restic.DamagedError](err)

	switch {
	case errors.Is(err, volumes.ErrTakenOver):
		return "sudo shimctl volumes shows where the claim is now."
	case errors.Is(err, ErrSourceAlive):
		return fmt.Sprintf("The application is unchanged. To bring it here without losing anything, "+
			"once that server is Ready: sudo shimctl volumes move %s", o.app)
	case errors.As(err, new(notReadyError)):
		return fmt.Sprintf("All files are on %s, but the application may be DOWN. This shows why: "+
			"sudo k3s kubectl -n %s describe pods\nTo take it to the other server, end any maintenance there, "+
			"and run there: %s", o.Host.Server, o.app[0].Namespace, command)
	case damaged && o.plan.Operation == volumes.Restore:
		return "To start the application with the damaged files: " + command + " --allow-partial"
	case !o.begun:
		return "The application is unchanged. To try again: " + command
	case o.plan.Operation == volumes.Move:
		return "No files are lost, but the pods may be stopped. To finish the move, run this here; " +
			"to undo it, run it on the other server: " + command
	}
	return "The pods may be stopped until you run: " + command
}
