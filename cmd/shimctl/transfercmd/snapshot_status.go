package transfercmd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/transfer"
)

func newSnapshotStatus(a *command.App) *cobra.Command {
	format := command.Table
	cmd := &cobra.Command{
		Use:         "status FILE",
		Short:       "verify FILE and show what it contains",
		Annotations: map[string]string{command.OnlyHere: ""},
		Long: `status reads all of FILE, verifies its checksum, and shows what it contains. It needs no cluster.

FILE may also be a snapshot from any etcd, an archive, or - for standard input: see restore. The exit code
is 0 only for a file that can be restored.`,
		Example: `  shimctl snapshot status /backup/today.snap
  shimctl snapshot status -o json /backup/today.snap | jq .revision`,
		Args: command.OneFile,
		RunE: command.Run(func(ctx context.Context, args []string) error { return showSnapshot(ctx, a, args[0], format) }),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

func showSnapshot(ctx context.Context, a *command.App, path string, format command.Format) error {
	found, err := openSnapshot(ctx, a, path)
	if err != nil {
		return err
	}
	defer func() { _ = found.Close() }() // read-only
	warnings := renderWarnings(found.Source.Warnings)
	text := renderSnapshot(found.Source.Name, found) + warnings
	if format == command.JSON {
		fmt.Fprint(a.Stderr, warnings)
		if text, err = snapshotJSON(path, found); err != nil {
			return err
		}
	}
	if _, err := io.WriteString(a.Stdout, text); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	return nil
}

func renderSnapshot(path string, f *transfer.Saved) string {
	h := f.Header
	var b strings.Builder
	fmt.Fprintf(&b, "%s is valid.\n\n", path)
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "taken\t%s\n", showTaken(h))
	fmt.Fprintf(w, "cluster\t%s\n", render.OrDash(h.ClusterID))
	fmt.Fprintf(w, "revision\t%d\n", h.Revision)
	fmt.Fprintf(w, "keys\t%d\n", h.Keys)
	fmt.Fprintf(w, "leases\t%d\n", h.Leases)
	if a := h.Access; a != nil {
		fmt.Fprintf(w, "users\t%d, and %d roles\n", len(a.Users), len(a.Roles))
	}
	fmt.Fprintf(w, "size\t%s (%d bytes)\n", bytesize.Format(f.Size), f.Size)
	fmt.Fprintf(w, "taken by\t%s\n", render.OrDash(h.Software))
	fmt.Fprintf(w, "format\t%s\n", f.Format)
	_ = w.Flush() // to a strings.Builder
	if f.Copied {
		fmt.Fprintf(&b, "\n%s\n", copiedNote)
	}
	return b.String()
}

// showTaken returns when a snapshot was taken. Only kineshim's snapshots record that.
func showTaken(h snapshot.Header) string {
	if h.Taken.IsZero() {
		return "unknown"
	}
	return fmt.Sprintf("%s, %s ago by this machine's clock", h.Taken.Format(time.DateTime),
		render.Millis(max(0, time.Since(h.Taken).Milliseconds())))
}

// snapshotJSON always contains every field, and numbers as numbers.
func snapshotJSON(path string, f *transfer.Saved) (string, error) {
	h, taken := f.Header, ""
	if !h.Taken.IsZero() {
		taken = h.Taken.UTC().Format(time.RFC3339Nano)
	}
	users, roles := 0, 0
	if h.Access != nil {
		users, roles = len(h.Access.Users), len(h.Access.Roles)
	}
	b, err := json.MarshalIndent(struct {
		File      string `json:"file"`
		SizeBytes int64  `json:"sizeBytes"`
		ClusterID string `json:"clusterId"`
		Software  string `json:"software"`
		Taken     string `json:"taken"` // RFC 3339; "": unknown
		Revision  int64  `json:"revision"`
		Compacted int64  `json:"compacted"` // -1: never
		Keys      int64  `json:"keys"`
		Leases    int64  `json:"leases"`
		Users     int    `json:"users"`
		Roles     int    `json:"roles"`
		Format    string `json:"format"`
		Checksum  bool   `json:"checksum"` // false: copied from an etcd data directory
	}{path, f.Size, h.ClusterID, h.Software, taken, h.Revision, h.Compacted, h.Keys, h.Leases, users,
		roles, f.Format, !f.Copied}, "", "  ")
	if err != nil {
		return "", fmt.Errorf("encode: %w", err)
	}
	return string(b) + "\n", nil
}

// copiedNote describes what a copy of etcd's data directory may lack.
const copiedNote = "It was copied from an etcd data directory. Without that directory's member/wal, " +
	"its latest changes may be missing, and the copy has no checksum to reveal corruption. " +
	"Prefer a file from etcdctl snapshot save."
