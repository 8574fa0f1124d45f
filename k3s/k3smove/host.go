// Package k3smove moves the k3s server on this machine into kineshim and out of it, and repairs it
// after a restore.
//
// A move keeps k3s from starting, backs up every file that it will change, and records its progress
// in a journal. Until the journal says "switched", the old datastore has all data, and the way
// forward after a failure or a crash is to roll back and start over. From then on k3s may have
// written to the new datastore, so an interrupted move continues instead.
package k3smove

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
	"kineshim/proto"
)

// Datastore is this server's kineshim, with shimctl's import and export.
type Datastore interface {
	etcdserverpb.KVClient
	// Preview reads another datastore, and prints what it contains.
	Preview(ctx context.Context, source string) (*k3sdata.Cluster, error)
	// BecomePrimary switches over to this node, unless it is the primary.
	BecomePrimary(ctx context.Context) error
	// Import replaces all keys with those of a datastore that nothing writes to, and compares them.
	Import(ctx context.Context, source string) error
	// Save writes a snapshot, and Export a SQLite database.
	Save(ctx context.Context, path string) error
	Export(ctx context.Context, path string) error
	// Databases returns the applications' databases that exist.
	Databases(ctx context.Context) ([]*proto.DatabaseInfo, error)
}

// Options are the commands' flags.
type Options struct {
	DryRun, Yes, Replace bool
	// Token is tried before those on this machine; "" if none was given.
	Token string
	// Wait limits how long k3s may take to become ready.
	Wait time.Duration
}

// Host is a data node's machine.
type Host struct {
	Options
	Config config.Node
	K3s    k3sconfig.Server
	// Settings is nil if kineshim hasn't configured k3s here.
	Settings *k3ssetup.Settings
	// Datastore is nil if kineshim is unreachable. Only Undo works then.
	Datastore Datastore
	Out       io.Writer
	// Confirm returns an error unless the operator types the phrase.
	Confirm func(ctx context.Context, phrase string) error

	// systemctl and askAPI replace the real ones in tests.
	systemctl func(ctx context.Context, args ...string) (string, error)
	askAPI    func(ctx context.Context) (apiAnswer, error)
}

// Refusal is the error for a move that isn't safe. Nothing has changed.
type Refusal string

func (r Refusal) Error() string { return string(r) + "\nnothing has changed" }

func refuse(format string, args ...any) error { return Refusal(fmt.Sprintf(format, args...)) }

func (h *Host) say(format string, args ...any) { fmt.Fprintf(h.Out, format+"\n", args...) }

func (h *Host) warn(text string) { h.say("Warning: %s", text) }

// agree prints the steps, and reports whether to take them.
func (h *Host) agree(ctx context.Context, phrase string, steps ...string) (bool, error) {
	h.say("\nSteps:")
	for i, step := range slices.DeleteFunc(steps, func(s string) bool { return s == "" }) {
		h.say("  %d. %s", i+1, step)
	}
	if h.DryRun {
		h.say("\nNothing has changed.")
		return false, nil
	}
	if h.say(""); h.Yes {
		return true, nil
	}
	err := h.Confirm(ctx, phrase)
	return err == nil, err
}

// when returns the step if it applies, for agree.
func when(applies bool, step string) string {
	if applies {
		return step
	}
	return ""
}

// UsesNode reports whether k3s keeps its data in the kineshim with this configuration.
func UsesNode(k k3sconfig.Server, cfg config.Node) bool {
	local := strings.Split(strings.ReplaceAll(k.Endpoint, "localhost", "127.0.0.1"), ",")
	return !k.EmbeddedEtcd && (k.UsesKineshim() || slices.ContainsFunc(k3ssetup.Endpoints(cfg),
		func(url string) bool { return slices.Contains(local, url) }))
}

// knownTokens returns the server tokens to try, in order.
func (h *Host) knownTokens() []string {
	tokens := []string{h.Token, h.K3s.Configured.Server, h.K3s.Stored.Server}
	if h.Settings != nil {
		tokens = append(tokens, h.Settings.Server)
	}
	return tokens
}

// reinspect reads k3s's files again, after they have changed.
func (h *Host) reinspect() error {
	k, err := k3sconfig.Inspect(h.K3s.Root)
	if err != nil {
		return fmt.Errorf("read k3s's configuration: %w", err)
	}
	h.K3s = k
	return nil
}

// lock keeps other k3s commands out until unlock is called. It locks a directory, so that a dry run
// creates no file.
func (h *Host) lock() (unlock func(), err error) {
	dir, err := os.Open(h.Config.DataDir)
	if err != nil {
		return nil, err
	}
	if err := fsutil.TryLock(dir); err != nil {
		_ = dir.Close() // only read
		if errors.Is(err, fsutil.ErrLocked) {
			return nil, refuse("another shimctl k3s command is running on this machine")
		}
		return nil, err
	}
	return func() { _ = dir.Close() }, nil
}

// dbPath returns a path in k3s's directory for its own datastore.
func (h *Host) dbPath(name string) string { return filepath.Join(h.K3s.ServerDir, "db", name) }

// exists counts a file that can't be examined as existing, so that the next operation reports why.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
