package transfercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/k3s/k3smove"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/transfer"
	"kineshim/proto"
)

const (
	// restoreChunk is the size of one message's data. gRPC allows 4 MiB at most.
	restoreChunk = 256 << 10
	// ReplacePhrase must be typed before existing keys are replaced.
	ReplacePhrase = k3smove.ReplacePhrase
)

// restoreOptions are the flags of snapshot restore.
type restoreOptions struct {
	replace, yes, keepRevision bool
}

func newSnapshotRestore(a *command.App) *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "replace the cluster's keys with the content of FILE",
		Long: `restore replaces all keys and leases in the cluster with those in FILE, on both servers. Run it
on the primary. Nothing changes until both shimctl and the primary have verified FILE.

FILE can be a snapshot saved by shimctl, etcdctl or k3s, from this cluster or any etcd, or an etcd
data directory or its member/snap/db. It can be in gzip, bzip2, xz, zstd, zip or tar format. Use -
for standard input.

Stop k3s on all servers first. Afterwards, restore makes this server's k3s match the restored data.
Run shimctl k3s repair on the other server to do the same there, and start k3s again.

If the cluster already has keys, restore is refused (exit code 5) unless you add --replace
and type "` + ReplacePhrase + `".

Keys keep their revisions, but the cluster's revision jumps to the current time in microseconds,
beyond any revision that clients have seen. Clients therefore relist instead of resuming from a
history that no longer applies.`,
		Example: `  sudo shimctl snapshot restore /backup/today.snap
  sudo shimctl snapshot restore /backup/today.snap --replace       delete the existing keys`,
		Args: func(cmd *cobra.Command, args []string) error {
			if o.yes && !o.replace {
				return errors.New("--yes only works with --replace, which asks for confirmation")
			}
			if err := command.OneFile(cmd, args); err != nil {
				return err
			}
			return checkStdinIsFree(args[0], o.replace && !o.yes)
		},
		RunE: command.Run(func(ctx context.Context, args []string) error { return restoreSnapshot(ctx, a, args[0], o) }),
	}
	cmd.Flags().BoolVar(&o.replace, "replace", false, "replace existing keys; asks for confirmation")
	cmd.Flags().BoolVar(&o.yes, "yes", false, "with --replace: skip the confirmation")
	cmd.Flags().BoolVar(&o.keepRevision, "keep-revision", false,
		"don't bump the revision if the cluster is behind the snapshot;\nonly safe if nothing was written after the snapshot")
	return cmd
}

func restoreSnapshot(ctx context.Context, a *command.App, path string, o restoreOptions) error {
	found, err := openSnapshot(ctx, a, path)
	if err != nil {
		return fmt.Errorf("%w\nnothing has changed", err)
	}
	defer func() { _ = found.Close() }() // read-only
	n, err := ConnectToPrimary(ctx, a)
	if err != nil {
		return err
	}
	defer n.Close()
	fmt.Fprint(a.Stdout, renderRestore(n.Status, found.Source.Name, found, o), renderWarnings(found.Source.Warnings))
	if !o.keepRevision {
		fmt.Fprint(a.Stdout, ClockWarning(found.Header, time.Now()))
	}
	if o.replace {
		fmt.Fprint(a.Stdout, RunningK3sWarning(ctx, a, n))
	}
	if o.replace && !o.yes {
		if err := a.Confirm(ctx, ReplacePhrase); err != nil {
			return err
		}
	}
	return uploadSnapshot(ctx, a, n, found.Write, found.Size, o)
}

// ConnectToPrimary connects to the node that restores.
func ConnectToPrimary(ctx context.Context, a *command.App) (*client.Node, error) {
	if err := a.RequireLocal("a snapshot contains all of the cluster's data"); err != nil {
		return nil, err
	}
	n, err := a.Connect(ctx, func(st *proto.StatusResponse) error {
		if st.GetPrimary() != st.GetNode() {
			return fmt.Errorf("this is %s: a snapshot is restored on the primary, %s; "+
				"run shimctl there, or pass its socket with --socket",
				st.GetNode(), render.OrDash(st.GetPrimary()))
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("this command needs the primary\n%s\nnothing has changed", render.Indent(err.Error()))
	}
	return n, nil
}

// renderRestore explains what is about to happen.
func renderRestore(st *proto.StatusResponse, path string, f *transfer.Saved, o restoreOptions) string {
	h := f.Header
	text := fmt.Sprintf("Restore %s: %s", path, snapshotText(h, f.Size))
	if !h.Taken.IsZero() {
		text += ",\n  taken at " + showTaken(h)
	}
	switch h.ClusterID {
	case "":
	case st.GetClusterId():
		text += ", from this cluster"
	default:
		text += ", from cluster " + h.ClusterID
	}
	text += ".\n"
	if a := h.Access; a != nil {
		text += "  " + RenderAccess(a)
	}
	text += "  Not restored: history (older revisions and deleted keys), alarms, and the member list.\n"
	if f.Copied {
		text += "  " + copiedNote + "\n"
	}
	if o.replace {
		text += fmt.Sprintf("  ALL KEYS of cluster %s will be deleted on both data nodes.\n", st.GetClusterId())
	}
	return text
}

// RestoreContent replaces all keys with c, which takes about size bytes as a snapshot, and prints
// the result. It asks for no confirmation.
func RestoreContent(ctx context.Context, a *command.App, n *client.Node, c *snapshot.Content, size int64) error {
	return uploadSnapshot(ctx, a, n, c.Write, size, restoreOptions{replace: true})
}

// uploadSnapshot sends the data and prints the result. If the outcome is unknown, it doesn't report
// a failure.
func uploadSnapshot(ctx context.Context, a *command.App, n *client.Node, data transfer.Data, size int64,
	o restoreOptions) error {
	show := a.NewProgress("checking object sizes")
	large, err := data.LargeObjects(ctx, func(read int64) { show.Bytes(min(read, size), size) })
	show.Clear()
	if err != nil {
		return fmt.Errorf("read the file: %w; nothing has changed", err)
	}
	oversize := oversizeWarning(ctx, a, n, large)

	r, _, err := upload{restoreOptions: o, outcomes: restoring, data: data, size: size}.run(ctx, a, n)
	if err != nil {
		return err
	}

	fmt.Fprintf(a.Stdout, "Restored: %d keys, revision %d, took %s.\n",
		r.GetKeys(), r.GetRevision(), render.Millis(r.GetTookMs()))
	fmt.Fprint(a.Stdout, oversize)
	if !o.keepRevision {
		fmt.Fprint(a.Stdout, revisionWarning(r.GetRevision()))
	}
	if repairK3s(ctx, a, n) {
		fmt.Fprintln(a.Stdout, "When shimctl status shows that the datastore is available, start k3s on all servers again.")
		fmt.Fprintln(a.Stdout, "Where it wasn't stopped, restart it: sudo systemctl restart k3s")
	}
	return nil
}

// send sends the first message and all of the data. If the node closes the stream, it stops without
// an error, because the stream's result has the reason; then whole is false.
func send(stream proto.Control_RestoreClient, m *proto.RestoreRequest, f io.Reader,
	sent func(int64)) (whole bool, err error) {
	var n int64
	for {
		buf := make([]byte, restoreChunk)
		got, err := io.ReadFull(f, buf)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return false, err
		}
		m.Data = buf[:got]
		if got > 0 || m.GetOperator() != "" {
			if stream.Send(m) != nil {
				return false, nil
			}
		}
		n += int64(got)
		sent(n)
		if err != nil {
			return true, nil
		}
		m = &proto.RestoreRequest{}
	}
}

// outcomes are the messages for a failed restore: refused, incompletely sent, or outcome unknown.
// activity labels its progress.
type outcomes struct{ activity, refused, incomplete, unknown string }

var restoring = outcomes{
	activity:   "restoring",
	refused:    "not restored",
	incomplete: "nothing has changed, because the snapshot was not sent completely",
	unknown: "the snapshot may have been restored, or the restore may still be running: " +
		"check the keys and kineshim's log before you try again",
}

// explain explains why the data was not restored, or that the outcome is unknown. whole means that
// all of it was sent.
func (o outcomes) explain(socket string, err error, whole bool) error {
	s := status.Convert(err)
	switch s.Code() {
	case codes.FailedPrecondition:
		remedy := ""
		if snapshot.NeedsReplace(s.Message()) {
			remedy = ". To replace the existing keys, add --replace"
		}
		return exitcode.Errorf(exitcode.Unsafe, "%s: %s%s", o.refused, s.Message(), remedy)
	case codes.InvalidArgument, codes.Aborted:
		return fmt.Errorf("%s: %s", o.refused, s.Message())
	case codes.Unimplemented:
		return client.ExplainCallError(socket, err)
	}
	if !whole {
		return fmt.Errorf("%w\n%s", client.ExplainCallError(socket, err), o.incomplete)
	}
	return fmt.Errorf("%w\n%s", client.ExplainCallError(socket, err), o.unknown)
}
