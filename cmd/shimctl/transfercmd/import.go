package transfercmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/k3s/k3sdata"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/opener"
	"kineshim/proto"
)

// importOptions are the flags of import.
type importOptions struct {
	replace, yes, dryRun, incomplete bool
	access                           sourceAccess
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
		"import even if SOURCE lacks objects that every Kubernetes cluster has")
	cmd.Flags().StringVar(&o.access.ca, "cacert", "", "CA certificate `file` for verifying SOURCE")
	cmd.Flags().StringVar(&o.access.cert, "cert", "", "client certificate `file` for SOURCE")
	cmd.Flags().StringVar(&o.access.key, "key", "", "client key `file` for SOURCE")
	return cmd
}

func importFrom(ctx context.Context, a *command.App, name string, o importOptions) error {
	const unchanged = "nothing has changed"
	src, err := findSource(ctx, a, name, o.access)
	if err != nil {
		return fmt.Errorf("%w\n%s", err, unchanged)
	}
	defer src.close()
	copied, err := copySource(ctx, a, src)
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted; %s", unchanged)
	}
	if err != nil {
		return fmt.Errorf("%s: %w\n%s%s", src.name, err, src.warnings(), unchanged)
	}
	defer copied.close()
	fmt.Fprint(a.Stdout, copied.render(src))
	if err := copied.suspicious(src); err != nil && !o.incomplete && !o.dryRun {
		return exitcode.Errorf(exitcode.Unsafe, "%w\n%s", err, unchanged)
	} else if err != nil {
		fmt.Fprintf(a.Stdout, "\nWarning: %v\n", err)
	}
	fmt.Fprint(a.Stdout, ClockWarning(copied.header, time.Now()))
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
	oversize := oversizeWarning(ctx, a, n, copied.large)
	r, sent, err := copied.upload(o.replace).run(ctx, a, n)
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stdout, "\nImported %d keys in %s. The cluster continues at revision %d.\n",
		r.GetKeys(), render.Millis(r.GetTookMs()), r.GetRevision())
	if err := compareImport(ctx, a, n, sent, r.GetRevision()); err != nil {
		return err
	}
	fmt.Fprint(a.Stdout, copied.renderCompared(), src.warnings(), oversize, revisionWarning(r.GetRevision()))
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
		return nil, fmt.Errorf("the primary is not reachable\n%s", render.Indent(err.Error()))
	}
	return n, nil
}

var importing = outcomes{
	activity:   "importing",
	refused:    "not imported",
	incomplete: "nothing has changed, because the transfer was incomplete",
	unknown:    "the outcome is unknown, either all keys were imported or none: import again with --replace",
}

// upload returns the step that sends the copy to the primary.
func (c *sourceCopy) upload(replace bool) upload {
	data := func(_ context.Context, to io.Writer) error {
		_, err := io.Copy(to, io.NewSectionReader(c.file, 0, c.size))
		return err
	}
	return upload{replace: replace, outcomes: importing, data: data, size: c.size}
}

// showTarget reports whether this cluster could accept the copy.
func showTarget(ctx context.Context, a *command.App, c *sourceCopy) {
	fmt.Fprintf(a.Stdout, "\nThe import would take about %s. Nothing has changed.\n",
		render.Millis(c.estimate().Milliseconds()))
	n, err := connectPrimary(ctx, a)
	if err != nil {
		fmt.Fprintf(a.Stdout, "The import isn't possible yet: %v\n%s", err, oversizeWarning(ctx, a, nil, c.large))
		return
	}
	defer n.Close()
	defer fmt.Fprint(a.Stdout, oversizeWarning(ctx, a, n, c.large))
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
func laterRevision(ctx context.Context, a *command.App, src source) (int64, error) {
	defer a.NewProgress("checking for later writes").Elapsed()()
	again, closer, err := src.open(ctx)
	if err != nil {
		return 0, err
	}
	_ = closer.Close() // read-only
	return again.Header.Revision, nil
}

// reportLaterWrites warns if the source has changed since it was copied.
func reportLaterWrites(ctx context.Context, a *command.App, src source, c *sourceCopy) {
	later, err := laterRevision(ctx, a, src)
	if err != nil || later == c.header.Revision { // after an error, the copy itself is still complete
		return
	}
	fmt.Fprintf(a.Stdout, `
Clients are still writing to %s: it is at revision %d, but the copy is from revision %d.
Treat this as a trial. For the real migration, stop k3s on all servers and import again with --replace.
`, src.name, later, c.header.Revision)
}

// sourceCopy is a point-in-time copy of the source, in an unlinked file.
type sourceCopy struct {
	file    *os.File
	size    int64
	header  snapshot.Header
	kinds   kinds
	cluster k3sdata.Cluster
	newest  opener.Newest
	large   largeObjects
	omitted []string
	took    time.Duration
}

func (c *sourceCopy) close() { _ = c.file.Close() } // the content isn't needed any more

// copySource reads the source in a single pass, so that it is in use as briefly as possible.
func copySource(ctx context.Context, a *command.App, src source) (_ *sourceCopy, err error) {
	file, err := unnamedFile()
	if err != nil {
		return nil, err
	}
	c := &sourceCopy{file: file, kinds: kinds{}}
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	began := time.Now()
	stop := a.NewProgress("listing the keys").Elapsed()
	content, closer, err := src.open(ctx)
	stop()
	if err != nil {
		return nil, err
	}
	c.header, c.omitted = content.Header, content.Omitted
	if c.header.Keys == 0 {
		return nil, errors.Join(errNoKeys, closer.Close())
	}
	show := a.NewProgress("reading")
	defer show.Clear()
	read, rows := int64(0), content.Rows
	content.Rows = func(ctx context.Context, yield func(snapshot.Row) error) error {
		return rows(ctx, func(r snapshot.Row) error {
			read++
			c.kinds.add(r)
			c.cluster.Add(r.Key, r.Value, r.Mod)
			c.newest.Add(r.Key, r.Value)
			c.large.add(r)
			show.Keys(read, c.header.Keys)
			return yield(r)
		})
	}
	w := bufio.NewWriterSize(file, restoreChunk)
	err = content.Write(ctx, w)
	if err == nil {
		err = w.Flush()
	}
	stop = a.NewProgress("checking the source").Elapsed()
	err = errors.Join(explainFullDisk(err), closer.Close())
	stop()
	if err != nil {
		return nil, err
	}
	c.took = time.Since(began)
	c.size, err = file.Seek(0, io.SeekCurrent)
	return c, err
}

// errNoKeys means that the source's tables exist but are empty.
var errNoKeys = errors.New("it contains no keys. If it is a copy of k3s's state.db, stop k3s and copy state.db-wal " +
	"too, or import the original file")
