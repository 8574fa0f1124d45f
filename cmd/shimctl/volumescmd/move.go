package volumescmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/bytesize"
	"kineshim/volumes"
	"kineshim/volumes/restore"
)

func newMove(a *command.App) *cobra.Command {
	q := restore.Request{Operation: volumes.Move}
	var yes bool
	cmd := &cobra.Command{
		Use: "move NAMESPACE/CLAIM...", Short: "move applications and their volumes to this server, losing nothing",
		Long: `move transfers an application's files through the backup's destination while its pods still run. It then
stops them, transfers the last changes, and starts them here. Claims that share a pod move together.
If it is interrupted, run it again to finish, or run it on the other server to go back.`,
		Example: `  sudo shimctl volumes move shop/data
  sudo shimctl volumes move --server node1`,
		Args: func(_ *cobra.Command, args []string) error { return selectClaims(&q, args) },
		RunE: withSession(a, func(ctx context.Context, s *session, _ []string) error { return s.move(ctx, q, yes) }),
	}
	cmd.Flags().StringVar(&q.Server, "server", "", "move all applications from the server with this `name`")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation")
	return cmd
}

func (s *session) move(ctx context.Context, q restore.Request, yes bool) error {
	outliveTerminal()

	// A snapshot's size without holes is the lower estimate. The space is checked again later.
	r := s.mover(restore.Extractor{Incremental: true})
	p, err := r.Plan(ctx, q)
	if err != nil {
		return err
	}
	if !p.Fetches() { // the way back must work without the destination
		return s.carryOut(ctx, r, p, yes)
	}

	stored, err := s.OpenForMove(ctx)
	if err != nil {
		return err
	}
	defer stored.Close()

	r = s.mover(stored.Extractor())
	if !r.Incremental {
		p.Notes = append(p.Notes, "this server's restic is older than 0.17, so each application is DOWN FOR ITS WHOLE "+
			"DOWNLOAD. A newer one downloads while the pods still run: see https://restic.net")
	}
	return s.carryOut(ctx, r, p, yes)
}

func (s *session) mover(x restore.Extractor) restore.Restorer {
	r := s.Restorer(x)
	r.BackUp = s.backUpAll
	return r
}

func describeMove(app restore.Application, here string) string {
	i := slices.IndexFunc(app, func(it *restore.Item) bool { return it.Holder != "" })
	if i < 0 {
		return fmt.Sprintf("Use %s on %s, which has the current files. That ends an interrupted move.", app, here)
	}
	return fmt.Sprintf("Move %s from %s to %s (%s at the last backup).", app, app[i].Holder, here,
		bytesize.Format(app.Bytes()))
}
