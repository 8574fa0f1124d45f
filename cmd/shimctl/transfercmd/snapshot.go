// Package transfercmd has the commands that copy all keys into or out of the cluster: snapshot,
// import and export. backup restore and k3s migrate build on it.
package transfercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/transfer"
)

// saveStall is how long a save waits without receiving data. A primary that fails may leave its
// connections open.
const saveStall = time.Minute

// NewSnapshot returns the command snapshot.
func NewSnapshot(a *command.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "save, inspect and restore snapshots of all keys",
		Long: `snapshot saves a point-in-time copy of all keys and leases to a file, inspects such a file, or
restores the cluster from one.

The file is an etcd snapshot and includes users and roles. etcdctl snapshot save writes the same
file, and etcdutl can restore it into etcd.`,
		Example: `  shimctl snapshot save /backup/today.snap
  shimctl snapshot status /backup/today.snap
  sudo shimctl snapshot restore /backup/today.snap            into an empty cluster`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newSnapshotSave(a), newSnapshotStatus(a), newSnapshotRestore(a))
	return cmd
}

func newSnapshotSave(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use:   "save FILE",
		Short: "save all keys and leases to FILE",
		Long: `save writes a snapshot of all keys and leases to FILE while the datastore stays available. It works
on either server: a standby gets the snapshot from the primary.

It writes FILE.part, reads it back to verify it, and only then renames it to FILE. If anything
fails, an existing FILE is unchanged. If FILE is -, the snapshot is verified in a temporary file and
then written to standard output; messages go to standard error.

Store the file on another machine, and protect it like the cluster itself: it contains every Secret.`,
		Example: `  shimctl snapshot save /backup/today.snap
  shimctl snapshot save - | zstd | ssh backup 'cat > today.snap.zst'`,
		Args: command.OneFile,
		RunE: command.Run(func(ctx context.Context, args []string) error {
			return saveSnapshot(ctx, a, args[0])
		}),
	}
}

func saveSnapshot(ctx context.Context, a *command.App, path string) error {
	if err := a.RequireLocal("a snapshot contains all of the cluster's data"); err != nil {
		return err
	}
	if path == "-" || path == "/dev/stdout" {
		return saveToStdout(ctx, a)
	}
	if fi, err := os.Stat(path); err == nil && !fi.Mode().IsRegular() { // it would be replaced
		return exitcode.Errorf(exitcode.Usage, "%s is not a regular file: choose another file", path)
	}
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	link, notLink := os.Readlink(path)
	began := time.Now()
	var header snapshot.Header
	var size int64
	err = transfer.WriteWhole(ctx, path, func(f *os.File) (err error) {
		header, size, err = fetchSnapshot(ctx, a, n, f)
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stdout, "Saved to %s in %s: %s.\n", path, render.Millis(time.Since(began).Milliseconds()),
		snapshotText(header, size))
	if notLink == nil {
		fmt.Fprintf(a.Stderr, "shimctl: warning: %s was a symbolic link to %s and is now a regular file. "+
			"To replace the target, pass its path\n", path, link)
	}
	return nil
}

// fetchSnapshot writes a snapshot to the file, syncs it, and verifies the file.
func fetchSnapshot(ctx context.Context, a *command.App, n *client.Node,
	f *os.File) (h snapshot.Header, size int64, err error) {
	if err := receiveSnapshot(ctx, a, n, f); err != nil {
		return h, 0, err
	}
	if err := f.Sync(); err != nil {
		return h, 0, err
	}
	return transfer.VerifyReceived(f)
}

// receiveSnapshot requests a snapshot through the etcd API, which the control socket also serves,
// and writes it to to.
func receiveSnapshot(ctx context.Context, a *command.App, n *client.Node, to io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(saveStall, cancel)
	defer stalled.Stop()
	stream, err := etcdserverpb.NewMaintenanceClient(n.Conn).Snapshot(ctx, &etcdserverpb.SnapshotRequest{},
		grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return explainSnapshotError(n.Address, err)
	}
	show := a.NewProgress("saving")
	defer show.Clear()
	var size int64
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			if !stalled.Stop() {
				return fmt.Errorf("%s: timeout: no data received for %v; see shimctl status", n.Address, saveStall)
			}
			return explainSnapshotError(n.Address, err)
		}
		stalled.Reset(saveStall)
		if _, err := to.Write(m.GetBlob()); err != nil {
			return err
		}
		size += int64(len(m.GetBlob()))
		show.Bytes(size, size+int64(m.GetRemainingBytes()))
	}
}

// explainSnapshotError translates an error of the etcd API for operators.
func explainSnapshotError(socket string, err error) error {
	s := status.Convert(err)
	switch {
	case s.Code() == codes.Unimplemented && strings.HasPrefix(s.Message(), "unknown service"): // gRPC's own message
		return client.ExplainCallError(socket, err)
	case s.Code() == codes.Unimplemented:
		return fmt.Errorf("%s: the running engine doesn't support snapshots: with engine: "+
			"kine, use pg_dump (see docs/recover/snapshots.md)", socket)
	case s.Code() == codes.Unavailable:
		return fmt.Errorf("%s: %s; see shimctl status", socket, s.Message())
	default:
		return fmt.Errorf("%s: %s", socket, s.Message())
	}
}

// snapshotText summarizes a snapshot in one line.
func snapshotText(h snapshot.Header, size int64) string {
	return fmt.Sprintf("%d keys and %d leases at revision %d, %s", h.Keys, h.Leases, h.Revision,
		bytesize.Format(size))
}
