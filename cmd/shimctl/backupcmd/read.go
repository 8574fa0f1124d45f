package backupcmd

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"kineshim/backup/catalog"
	"kineshim/backup/manifest"
	"kineshim/backup/overview"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/kineshim/snapshot"
)

func newList(a *command.App) *cobra.Command {
	var s backupSource
	format := command.Table
	cmd := &cobra.Command{
		Use: "list", Short: "show which moments can be restored", Args: command.NoArgs,
		Long: `list shows the periods of which every moment can be restored, the older single moments, and the
dumps of application databases. A restore or a forced promotion begins a new history.`,
		Example: `  sudo shimctl backup list
  shimctl backup list --from /mnt/nas/kineshim --recovery-key-file key.txt`,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			b, err := openBackup(ctx, a, s, nil)
			if err != nil {
				return err
			}
			defer b.close()
			o, err := overview.Read(ctx, b.Archive, b.moment.Current)
			switch {
			case err != nil:
				return err
			case format == command.JSON:
				out := json.NewEncoder(a.Stdout)
				out.SetIndent("", "  ")
				return out.Encode(o)
			}
			return o.Write(a.Stdout)
		}),
	}
	s.addTo(cmd)
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

func newShow(a *command.App) *cobra.Command {
	var s backupSource
	var namespace string
	cmd := &cobra.Command{
		Use: "show [KIND/NAMESPACE/NAME | KEY]...", Short: "print objects from the backup, for kubectl apply",
		Long: `show prints Kubernetes objects as they were at a moment, as YAML without their UID, status and
resourceVersion. It changes nothing in the cluster. Name objects like configmap/shop/prices or
clusterrole/viewer, by their key, or all of a namespace with --namespace.`,
		Example: `  sudo shimctl backup show --at 10m configmap/shop/prices | kubectl apply -f -
  sudo shimctl backup show --at "2026-12-26 14:05" --namespace shop > shop.yaml`,
		RunE: command.Run(func(ctx context.Context, args []string) error {
			selection, err := manifest.Select(args, namespace)
			if err != nil {
				return exitcode.Errorf(exitcode.Usage, "%v", err)
			}
			return showBackup(ctx, a, s, selection)
		}),
	}
	s.addTo(cmd)
	s.moment.Add(cmd.Flags())
	cmd.Flags().StringVarP(&namespace, "namespace", "n", "", "the objects' namespace; alone, all that is in it")
	return cmd
}

func showBackup(ctx context.Context, a *command.App, s backupSource, selection *manifest.Selection) error {
	b, err := openMoment(ctx, a, s, nil)
	if err != nil {
		return err
	}
	defer b.close()
	r, err := replayBackup(ctx, a, b, selection.Wants)
	if err != nil {
		return err
	}
	defer r.Close()
	err = r.Rows(ctx, func(row snapshot.Row) error {
		selection.Add(row.Key, row.Value)
		return nil
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stderr, "From the backup of %s, revision %d.\n", catalog.Format(r.DataTime()), r.Header.Revision)
	return selection.Write(a.Stdout, a.Stderr)
}
