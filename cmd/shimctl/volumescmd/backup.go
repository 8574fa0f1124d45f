package volumescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/internal/health"
	"kineshim/proto"
	"kineshim/status/hostreport"
	"kineshim/volumes"
	"kineshim/volumes/backups"
	"kineshim/volumes/kept"
	"kineshim/volumes/restic"
)

// validFor covers several runs of the timer.
const validFor = 5 * time.Minute

// errNoK3sYet stays in the status until the timer's next run, so it must still be true once k3s is ready.
var errNoK3sYet = errors.New("k3s hadn't started on this server at the last attempt, which is repeated every minute")

func newBackup(a *command.App) *cobra.Command {
	var scheduled bool
	timer := command.Run(func(ctx context.Context, _ []string) error {
		return a.RunScheduled(ctx, func(n *client.Node) error { return newSession(a, n).scheduled(ctx) })
	})
	now := withSession(a, func(ctx context.Context, s *session, args []string) error {
		defer s.refresh(ctx)
		return s.backUpAll(ctx, args)
	})
	cmd := &cobra.Command{
		Use: "backup [NAMESPACE/CLAIM]...", Short: "back up this server's volumes now",
		Long: "backup does now what happens every hour, for the named volumes or all of this server's.\n" +
			"Those that share a pod are backed up at the same point in time.",
		Example: "  sudo shimctl volumes backup shop/data",
		RunE: func(cmd *cobra.Command, args []string) error {
			if scheduled && !a.IsRemote() {
				return timer(cmd, args)
			}
			return now(cmd, args)
		},
	}
	cmd.Flags().BoolVar(&scheduled, "scheduled", false, "for the timer: do what is due, and report to shimctl status")
	return cmd
}

func newThaw() *cobra.Command {
	return &cobra.Command{
		Use: "thaw", Short: "for kineshim-volumes.service: thaw the pods of a backup that was killed", Args: command.NoArgs,
		Example: "  sudo shimctl volumes thaw",
		Hidden:  true,
		RunE:    command.Run(func(ctx context.Context, _ []string) error { return backups.CleanUp(ctx, stateDir()) }),
	}
}

func newCheck(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "check", Short: "read part of the volumes' backups back, and delete expired ones", Args: command.NoArgs,
		Long: fmt.Sprintf("check does now what the primary does every night. Each run reads another 1/%d of the data.",
			backups.Parts),
		Example: "  sudo shimctl volumes check",
		RunE: withSession(a, func(ctx context.Context, s *session, _ []string) error {
			defer s.refresh(ctx)
			switch err := s.server().Maintain(ctx, true); {
			case errors.Is(err, restic.ErrLocked):
				fmt.Fprintln(a.Stdout, "The check found no damage. Expired backups stay while the repository is in use.")
			case err != nil:
				return err
			default:
				fmt.Fprintln(a.Stdout, "The check found no damage, and expired backups are deleted.")
			}
			return nil
		}),
	}
}

func (s *session) scheduled(ctx context.Context) error {
	if err := s.retire(ctx); err != nil {
		s.warn(err)
	}
	on, err := s.enabled(ctx)
	if !on && err == nil {
		if err := kept.In(stateDir()).Clear(); err != nil {
			s.warn(err)
		}
	}
	if !on && !s.hasReported() {
		return nil // a cluster that has never had the setting doesn't depend on this unit
	}
	if !on && err == nil {
		s.report(ctx, backups.Unobserved(backups.ErrOff))
		return nil
	}
	if missing := s.findK3s(); missing != nil {
		if errors.Is(missing, fs.ErrNotExist) {
			missing = errNoK3sYet
		}
		s.report(ctx, backups.Unobserved(cmp.Or(err, missing)))
		return nil
	}

	server := s.server()
	server.Recovery = s.recoverer()
	server.Run(ctx, func(all []health.Condition) { s.report(ctx, all) }, s.warn)
	return nil
}

// hasReported reports whether the daemon expects this unit's conditions.
func (s *session) hasReported() bool {
	return slices.ContainsFunc(proto.ReportOf(s.node.Status.GetConditions()), func(c health.Condition) bool {
		return c.Code == health.VolumeBackupFailed && c.Subject == s.node.Status.GetNode() && !c.Unsupported
	})
}

func (s *session) warn(err error) { fmt.Fprintln(s.app.Stderr, "shimctl: warning:", err) }

func (s *session) report(ctx context.Context, all []health.Condition) {
	limited, cancel := context.WithTimeout(ctx, s.app.Timeout)
	defer cancel()
	if err := hostreport.Submit(limited, s.node.Conn, validFor, all...); err != nil && ctx.Err() == nil {
		s.warn(err)
	}
}

// refresh updates the conditions after a command. If it can't, the timer does.
func (s *session) refresh(ctx context.Context) {
	if st, err := s.server().Observe(ctx); err == nil {
		s.report(ctx, s.server().Conditions(ctx, st))
	}
}

func (s *session) backUpAll(ctx context.Context, refs []string) error {
	st, err := s.server().Observe(ctx)
	if err != nil {
		return err
	}
	for _, ref := range refs {
		v, err := volumes.Find(st.Volumes, ref)
		if err := cmp.Or(err, s.server().Covers(v)); err != nil {
			return err
		}
	}
	chosen := slices.DeleteFunc(st.Volumes, func(v volumes.Volume) bool {
		return s.server().Covers(v) != nil || len(refs) > 0 && !slices.Contains(refs, v.Ref())
	})
	if len(chosen) == 0 {
		fmt.Fprintf(s.app.Stdout, "%s has no volumes to back up.\n", s.host.Server)
	}

	groups, err := s.server().PauseGroups(ctx, chosen)
	if err != nil {
		return fmt.Errorf("list the volumes' pods: %w", err)
	}
	var failed error
	for _, group := range groups {
		failed = errors.Join(failed, s.backUp(ctx, group))
	}

	// refreshForecast wouldn't help: this server's forecast is about the other one's claims.
	if slices.ContainsFunc(chosen, volumes.Volume.WantsRecovery) {
		fmt.Fprintln(s.app.Stdout, "The other server updates its forecast of automatic recovery within a minute.")
	}
	return cmp.Or(ctx.Err(), failed)
}

// backUp backs up volumes in one pause. They are sorted by Ref, which is the order of all locking.
func (s *session) backUp(ctx context.Context, group []volumes.Volume) error {
	for _, v := range group {
		lock, err := s.host.Lock(ctx, v.UID, func() {
			fmt.Fprintf(s.app.Stdout, "Waiting for another backup or restore of %s.\n", v.Ref())
		})
		if err != nil {
			return fmt.Errorf("back up %s: %w", v.Ref(), err)
		}
		defer lock.Close()
	}

	show := s.app.NewProgress(volumes.Refs(group))
	transferred := map[volumes.Claim]int64{}
	var total int64
	results, err := s.server().BackUp(ctx, backups.Request{
		Volumes: group,
		Progress: func(c volumes.Claim, bytes int64) {
			total += bytes - transferred[c]
			transferred[c] = bytes
			show.BytesSoFar(total)
		},
		Waiting: func() {
			show.Clear()
			fmt.Fprintln(s.app.Stdout, "Waiting for the repository's lock, which a check or prune holds.\n"+
				"If that was interrupted, its lock expires after 30 minutes.")
		},
	})
	show.Clear()
	if err != nil {
		return fmt.Errorf("back up %s: %w", volumes.Refs(group), err)
	}

	var failed error
	for _, r := range results {
		failed = errors.Join(failed, s.printResult(r))
	}
	return failed
}

// printResult prints a backup's outcome, or returns its failure.
func (s *session) printResult(r backups.Result) error {
	switch {
	case errors.Is(r.Err, volumes.ErrUnused):
		fmt.Fprintf(s.app.Stdout, "Skipped %s: %v.\n", r.Ref(), r.Err)
		return nil
	case r.Err != nil:
		return fmt.Errorf("back up %s: %w", r.Ref(), r.Err)
	case r.Warning != "":
		s.warn(fmt.Errorf("the backup of %s is %s", r.Ref(), r.Warning))
	}
	fmt.Fprintf(s.app.Stdout, "Backed up %s: %s, paused for %s.\n",
		r.Ref(), bytesize.Format(r.Last.Bytes), render.Millis(r.Pause.Milliseconds()))
	return nil
}
