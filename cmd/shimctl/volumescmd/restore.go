package volumescmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kineshim/backup/backupflags"
	"kineshim/backup/catalog"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/proto"
	"kineshim/volumes"
	"kineshim/volumes/restore"
)

func newRestore(a *command.App) *cobra.Command {
	var (
		q      restore.Request
		from   backupflags.Destination
		at, to string
		yes    bool
	)
	cmd := &cobra.Command{
		Use: "restore NAMESPACE/CLAIM...", Short: "restore volumes onto this server, and start their pods here",
		Long: `restore shows how old each backup is, and asks. It extracts the files, stops the pods, and binds the
claim to this server, where they start again. The replaced files are kept. If it is interrupted, run
it again. A volume leaves a silent server only after shimctl node off.`,
		Example: `  sudo shimctl volumes restore shop/data --at 3h
  sudo shimctl volumes restore --server node1
  sudo shimctl volumes restore shop/data --to /root/files`,
		Args: func(cmd *cobra.Command, args []string) (err error) {
			q.Claims = args
			switch {
			case (len(args) == 0) == (q.Server == ""):
				return errors.New("name either claims, as NAMESPACE/CLAIM, or a server, with --server")
			case cmd.Flags().Changed("to") && (to == "" || len(args) != 1):
				return errors.New("--to takes a directory and one claim")
			case from.KeyFile == "-" && !yes && to == "":
				return errors.New("standard input can't have both the key and the confirmation: add --yes")
			case cmd.Flags().Changed("at"):
				q.At, err = catalog.ParseTime(at, time.Now())
			}
			return err
		},
		RunE: withNode(a, func(ctx context.Context, s *session, _ []string) error {
			stored, err := s.readBackups(ctx, &from)
			if err != nil {
				return err
			}
			defer stored.Close()
			if to != "" {
				return stored.extractTo(ctx, q, to)
			}
			return s.restore(ctx, stored, q, yes)
		}),
	}
	cmd.Flags().StringVar(&at, "at", "", "take the last backup up to this `time`, such as \"2026-12-26 14:05\" or 3h")
	cmd.Flags().StringVar(&q.Server, "server", "", "restore all volumes of the server with this `name`")
	cmd.Flags().StringVar(&to, "to", "", "only extract the files, into this new `directory`")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation")
	cmd.Flags().StringVar(&from.To, "from", "", "read this `destination` instead of the cluster's")
	from.Add(cmd.Flags())
	from.AddVersions(cmd.Flags())
	return cmd
}

func newRelease(a *command.App) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "release NAMESPACE/CLAIM...", Short: "use volumes on this server without restoring them",
		Long: `release binds a claim to the directory that this server has for it, or to an empty one. That unblocks
its pods. Its next backup supersedes the earlier ones, which then expire.`,
		Example: "  sudo shimctl volumes release shop/cache", Args: cobra.MinimumNArgs(1),
		RunE: withNode(a, func(ctx context.Context, s *session, args []string) error {
			return s.restore(ctx, storedBackups{}, restore.Request{Claims: args, Release: true}, yes)
		}),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation")
	return cmd
}

func (s *session) restore(ctx context.Context, stored storedBackups, q restore.Request, yes bool) error {
	if err := s.findK3s(); err != nil {
		return err
	}
	out := s.app.Stdout
	r := restore.Restorer{Host: s.host, Kube: s.kube, KV: s.kv, Backups: stored.all, Extract: stored.extract,
		RequireOff: s.requireOff, Out: out}
	p, err := r.Plan(ctx, q)
	if err != nil {
		return err
	}
	for _, it := range p.Items {
		fmt.Fprintln(out, describe(it, s.host.Server))
	}
	for _, note := range p.Notes {
		fmt.Fprintln(out, "Note:", note)
	}
	phrase, done := "replace files", "Restored"
	if q.Release {
		phrase, done = "skip the backup", "Released"
	}
	if !yes && len(p.Items) > 0 {
		if err := s.app.Confirm(ctx, phrase); err != nil {
			return err
		}
	}
	if err := r.Run(ctx, p); err != nil {
		return fmt.Errorf("%w\nTo continue, run this command again. Pods that it has stopped stay stopped until then", err)
	}
	for _, it := range p.Items {
		fmt.Fprintf(out, "%s %s on %s.\n", done, it.Ref(), s.host.Server)
	}
	s.refresh(ctx)
	return p.Failed
}

func describe(it *restore.Item, here string) string {
	where := fmt.Sprintf("%s on %s", it.Ref(), here)
	if it.Server != here {
		where += " instead of " + it.Server
	}
	switch {
	case it.Backup.ID != "":
		return fmt.Sprintf("Restore %s, from %s.\n  Its pods restart, WITHOUT ANY LATER CHANGES.", where,
			describeBackup(it.Backup))
	case it.Here.Directory == "" || it.Here.Empty:
		return fmt.Sprintf("Use %s, with an EMPTY directory. Its backups will expire.", where)
	}
	return fmt.Sprintf("Use %s, with the files in %s. They will supersede its backups.", where, it.Path)
}

func describeBackup(b volumes.Backup) string {
	return fmt.Sprintf("the backup of %s (%s old, %s, made on %s)", catalog.Format(b.Time),
		render.Millis(max(0, time.Since(b.Time).Milliseconds())), bytesize.Format(b.Bytes), b.Server)
}

func (s *session) requireOff(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, s.app.Timeout)
	defer cancel()
	r, err := proto.NewWorkloadsControlClient(s.node.Conn).Report(ctx, &proto.WorkloadsRequest{})
	if err != nil {
		return client.ExplainCallError(s.node.Address, err)
	}
	remedy := "sudo k3s kubectl delete node " + node
	for _, server := range r.GetServers() {
		switch {
		case server.GetNode() != node:
		case server.GetName() == r.GetOff():
			return nil
		case server.GetName() != s.node.Status.GetNode():
			remedy = "sudo shimctl node off " + server.GetName() + "\nIf it has been replaced: " + remedy
		}
	}
	return exitcode.Errorf(exitcode.Unsafe, "the Node %s isn't Ready, and may still be running the pods. "+
		"Bring it back, or unplug it and run: %s", node, remedy)
}
