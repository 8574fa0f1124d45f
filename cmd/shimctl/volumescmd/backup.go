package volumescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/internal/rootjob"
	"kineshim/volumes"
	"kineshim/volumes/backups"
	"kineshim/volumes/restic"
)

func newBackup(a *command.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "backup [NAMESPACE/CLAIM]...", Short: "back up this server's volumes now",
		Long: "backup does now what happens every hour, for the named volumes or all of this server's.\n" +
			"Those that share a pod are backed up at the same point in time.",
		Example: "  sudo shimctl volumes backup shop/data",
		RunE: withSession(a, func(ctx context.Context, s *session, args []string) error {
			defer s.UpdateConditions(ctx)
			return s.backUpAll(ctx, args)
		}),
	}
	a.AddScheduled(cmd, "do what is due, and report to shimctl status",
		func() (rootjob.Job, error) { return newMachine(a).Job(), nil })
	return cmd
}

func newThaw(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "thaw", Short: "for kineshim-volumes.service: thaw the pods of a backup that was killed", Args: command.NoArgs,
		Example: "  sudo shimctl volumes thaw",
		Hidden:  true,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			return backups.CleanUp(ctx, newMachine(a).StateDir())
		}),
	}
}

func newCheck(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "check", Short: "read part of the volumes' backups back, and delete expired ones", Args: command.NoArgs,
		Long: fmt.Sprintf("check does now what the primary does every night. Each run reads another 1/%d of the data.",
			backups.Parts),
		Example: "  sudo shimctl volumes check",
		RunE: withSession(a, func(ctx context.Context, s *session, _ []string) error {
			defer s.UpdateConditions(ctx)
			switch err := s.Backups().Maintain(ctx, true); {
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

func (s *session) backUpAll(ctx context.Context, refs []string) error {
	chosen, err := s.Choose(ctx, refs)
	if err != nil {
		return err
	}
	if len(chosen) == 0 {
		fmt.Fprintf(s.Stdout, "%s has no volumes to back up.\n", s.Host.Server)
	}

	groups, err := s.Backups().PauseGroups(ctx, chosen)
	if err != nil {
		return fmt.Errorf("list the volumes' pods: %w", err)
	}
	var failed error
	for _, group := range groups {
		results, err := s.BackUp(ctx, group)
		failed = errors.Join(failed, err)
		for _, r := range results {
			failed = errors.Join(failed, s.printResult(r))
		}
	}

	// This server can't update that forecast: its own is about the other server's claims.
	if slices.ContainsFunc(chosen, volumes.Volume.WantsRecovery) {
		fmt.Fprintln(s.Stdout, "The other server updates its forecast of automatic recovery within a minute.")
	}
	return cmp.Or(ctx.Err(), failed)
}

// printResult prints a backup's outcome, or returns its failure.
func (s *session) printResult(r backups.Result) error {
	switch {
	case errors.Is(r.Err, volumes.ErrUnused):
		fmt.Fprintf(s.Stdout, "Skipped %s: %v.\n", r.Ref(), r.Err)
		return nil
	case r.Err != nil:
		return fmt.Errorf("back up %s: %w", r.Ref(), r.Err)
	case r.Warning != "":
		s.Warn(fmt.Errorf("the backup of %s is %s", r.Ref(), r.Warning))
	}
	fmt.Fprintf(s.Stdout, "Backed up %s: %s, paused for %s.\n",
		r.Ref(), bytesize.Format(r.Last.Bytes), render.Millis(r.Pause.Milliseconds()))
	return nil
}
