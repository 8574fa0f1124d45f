package transfercmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/kineshim/snapshot/transfer"
	"kineshim/proto"
)

// importOptions are the flags of import.
type importOptions struct {
	replace, yes, dryRun, incomplete bool
	access                           transfer.Access
}

// NewImport returns the command import.
func NewImport(a *command.App) *cobra.Command {
	var o importOptions
	cmd := &cobra.Command{
		Use:   "import SOURCE",
		Short: "copy an existing cluster's data from k3s, kine or etcd",
		Long: `import copies all Kubernetes data from another datastore into this cluster. Run it on the primary.
For the k3s on this server, shimctl k3s migrate performs all steps. See docs/start/migrate.md.

SOURCE is one of:
  a directory         a k3s data directory, such as /var/lib/rancher/k3s/server, or an etcd one
  a file              k3s's state.db, or an etcd database or snapshot
  an archive          any of these in gzip, bzip2, xz, zstd, zip or tar format
  -                   a file or an archive on standard input
  postgres://...      a kine database, written like k3s's datastore-endpoint
  mysql://...         the same for MySQL and MariaDB
  https://HOST:2379   etcd endpoints, separated by commas

import never modifies SOURCE. k3s can keep running during a trial import. For the real migration,
stop it on all servers first: writes made after the copy starts are not included.

The import is atomic: after a failure or an interruption, this cluster is unchanged. At the end,
every key is read back and compared with what was read from SOURCE, and anything that was skipped is
listed.

If this cluster already has keys, import is refused (exit code 5) unless you add --replace
and type "` + ReplacePhrase + `".

Pass passwords in the environment, where other users can't see them: PGPASSWORD, MYSQL_PWD, or
ETCDCTL_USER and ETCDCTL_PASSWORD.`,
		Example: `  sudo shimctl import --dry-run /var/lib/rancher/k3s/server/db/state.db     show its contents
  sudo shimctl import /var/lib/rancher/k3s/server/db/state.db
  sudo shimctl import --cacert ca.crt --cert client.crt --key client.key https://10.0.0.1:2379`,
		Args: func(_ *cobra.Command, args []string) error {
			switch {
			case len(args) != 1 || args[0] == "":
				return fmt.Errorf("import takes one source, got %d arguments", len(args))
			case o.yes && !o.replace:
				return errors.New("--yes only works with --replace, which asks for confirmation")
			}
			return checkStdinIsFree(args[0], o.replace && !o.yes && !o.dryRun)
		},
		RunE: command.Run(func(ctx context.Context, args []string) error { return importFrom(ctx, a, args[0], o) }),
	}
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show what SOURCE contains without importing it")
	cmd.Flags().BoolVar(&o.replace, "replace", false, "replace existing keys; asks for confirmation")
	cmd.Flags().BoolVar(&o.yes, "yes", false, "with --replace: skip the confirmation")
	cmd.Flags().BoolVar(&o.incomplete, "incomplete", false,
		"import even if SOURCE lacks its newest changes, or has no namespaces")
	cmd.Flags().StringVar(&o.access.CA, "cacert", "", "CA certificate `file` for verifying SOURCE")
	cmd.Flags().StringVar(&o.access.Cert, "cert", "", "client certificate `file` for SOURCE")
	cmd.Flags().StringVar(&o.access.Key, "key", "", "client key `file` for SOURCE")
	return cmd
}

func importFrom(ctx context.Context, a *command.App, name string, o importOptions) error {
	const unchanged = "nothing has changed"
	src, err := findSource(ctx, a, name, o.access)
	if err != nil {
		return fmt.Errorf("%w\n%s", err, unchanged)
	}
	defer src.Close()
	copied, err := copySource(ctx, a, src)
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted; %s", unchanged)
	}
	if err != nil {
		return fmt.Errorf("%s: %w\n%s%s", src.Name, err, renderWarnings(src.Warnings()), unchanged)
	}
	defer copied.Close()
	fmt.Fprint(a.Stdout, renderCopy(copied, src))
	if lacks := errors.Join(copied.CheckComplete(src), src.CheckUnreadWrites()); lacks != nil {
		if !o.incomplete && !o.dryRun {
			return exitcode.Errorf(exitcode.Unsafe, "%w\n%s", lacks, unchanged)
		}
		fmt.Fprintf(a.Stdout, "\nWarning: %v\n", lacks)
	}
	fmt.Fprint(a.Stdout, ClockWarning(copied.Header, time.Now()))
	if o.dryRun {
		showTarget(ctx, a, copied)
		return nil
	}
	n, err := connectPrimary(ctx, a)
	if err != nil {
		return fmt.Errorf("%w\n%s", err, unchanged)
	}
	defer n.Close()
	if o.replace {
		fmt.Fprintf(a.Stdout, "\nALL KEYS of cluster %s will be deleted on both data nodes.\n", n.Status.GetClusterId())
		fmt.Fprint(a.Stdout, RunningK3sWarning(ctx, a, n))
		if !o.yes {
			if err := a.Confirm(ctx, ReplacePhrase); err != nil {
				return err
			}
		}
	}
	oversize := oversizeWarning(ctx, a, n, copied.Large)
	r, sent, err := uploadOf(copied, o.replace).run(ctx, a, n)
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stdout, "\nImported %d keys in %s. The cluster continues at revision %d.\n",
		r.GetKeys(), render.Millis(r.GetTookMs()), r.GetRevision())
	if err := compareImport(ctx, a, n, sent, r.GetRevision()); err != nil {
		return err
	}
	fmt.Fprint(a.Stdout, renderCompared(copied), renderWarnings(src.Warnings()))
	fmt.Fprint(a.Stdout, oversize, revisionWarning(r.GetRevision()))
	reportLaterWrites(ctx, a, src, copied)
	repairK3s(ctx, a, n)
	return nil
}

// connectPrimary connects to the primary, through its own socket.
func connectPrimary(ctx context.Context, a *command.App) (*client.Node, error) {
	if err := a.RequireLocal("an import contains all of the cluster's data"); err != nil {
		return nil, err
	}
	n, err := a.Connect(ctx, func(st *proto.StatusResponse) error {
		if st.GetPrimary() != st.GetNode() {
			return fmt.Errorf("this is %s: run the import on the primary, %s, or make this node the primary first: "+
				"shimctl promote %s",
				st.GetNode(), render.OrDash(st.GetPrimary()), st.GetNode())
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("this command needs the primary\n%s", render.Indent(err.Error()))
	}
	return n, nil
}

var importing = outcomes{
	activity:   "importing",
	refused:    "not imported",
	incomplete: "nothing has changed, because the transfer was incomplete",
	unknown:    "the outcome is unknown, either all keys were imported or none: import again with --replace",
}

// uploadOf returns the step that sends the copy to the primary.
func uploadOf(c *transfer.Copy, replace bool) upload {
	return upload{replace: replace, outcomes: importing, data: c.Write, size: c.Size}
}

// showTarget reports whether this cluster could accept the copy.
func showTarget(ctx context.Context, a *command.App, c *transfer.Copy) {
	fmt.Fprintf(a.Stdout, "\nThe import would take about %s. Nothing has changed.\n",
		render.Millis(c.Estimate().Milliseconds()))
	n, err := connectPrimary(ctx, a)
	if err != nil {
		fmt.Fprintf(a.Stdout, "The import isn't possible yet: %v\n%s", err, oversizeWarning(ctx, a, nil, c.Large))
		return
	}
	defer n.Close()
	defer fmt.Fprint(a.Stdout, oversizeWarning(ctx, a, n, c.Large))
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	r, err := etcdserverpb.NewKVClient(n.Conn).Range(ctx,
		&etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true})
	switch {
	case err != nil:
		fmt.Fprintf(a.Stdout, "The import isn't possible yet: %v\n", client.ExplainCallError(n.Address, err))
	case r.GetCount() > 0:
		fmt.Fprintf(a.Stdout, "Cluster %s already contains %d keys: the import requires --replace, which deletes them.\n",
			n.Status.GetClusterId(), r.GetCount())
	default:
		fmt.Fprintf(a.Stdout, "Cluster %s is empty and ready for the import.\n", n.Status.GetClusterId())
	}
}

// laterRevision returns the revision that the source is at now.
func laterRevision(ctx context.Context, a *command.App, src *transfer.Source) (int64, error) {
	defer a.NewProgress("checking for later writes").Elapsed()()
	again, closer, err := src.Open(ctx)
	if err != nil {
		return 0, err
	}
	_ = closer.Close() // read-only
	return again.Header.Revision, nil
}

// reportLaterWrites warns if the source has changed since it was copied.
func reportLaterWrites(ctx context.Context, a *command.App, src *transfer.Source, c *transfer.Copy) {
	later, err := laterRevision(ctx, a, src)
	if err != nil || later == c.Header.Revision { // after an error, the copy itself is still complete
		return
	}
	fmt.Fprintf(a.Stdout, `
Clients are still writing to %s: it is at revision %d, but the copy is from revision %d.
Treat this as a trial. For the real migration, stop k3s on all servers and import again with --replace.
`, src.Name, later, c.Header.Revision)
}

// copySource reads the source, and shows its progress.
func copySource(ctx context.Context, a *command.App, src *transfer.Source) (_ *transfer.Copy, err error) {
	c, err := transfer.NewCopy()
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()

	began := time.Now()
	stop := a.NewProgress("listing the keys").Elapsed()
	content, closer, err := src.Open(ctx)
	stop()
	if err != nil {
		return nil, err
	}

	err = c.Fill(ctx, content, a.NewProgress("reading").Keys)

	stop = a.NewProgress("checking the source").Elapsed()
	err = errors.Join(err, closer.Close())
	stop()
	c.Took = time.Since(began)
	return c, err
}

// compareImport compares the cluster with what was sent to it, and shows its progress.
func compareImport(ctx context.Context, a *command.App, n *client.Node, sent transfer.Data, revision int64) error {
	show := a.NewProgress("comparing")
	defer show.Clear()
	return transfer.Compare(ctx, etcdserverpb.NewKVClient(n.Conn), sent, revision, show.Keys)
}
