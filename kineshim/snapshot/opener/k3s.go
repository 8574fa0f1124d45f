package opener

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"kineshim/k3s/k3sconfig"
)

// k3s is a configuration, with the root of the system that it belongs to.
type k3s struct {
	k3sconfig.Config
	root string
}

func (k k3s) dataDir() string {
	return filepath.Join(k.root, cmp.Or(k.DataDir, k3sconfig.DefaultDataDir))
}

// local translates a path of the configuration. k3s runs in its server directory.
func (k k3s) local(path string) string {
	switch {
	case path == "":
		return ""
	case filepath.IsAbs(path):
		return filepath.Join(k.root, path)
	}
	return filepath.Join(k.dataDir(), "server", path)
}

// means reports whether dir refers to the k3s with this data directory.
func means(dir, dataDir string) bool {
	named, _ := os.Stat(dir) // one that doesn't exist is compared by its path
	return slices.ContainsFunc([]string{".", "server", "server/db"}, func(below string) bool {
		path := filepath.Join(dataDir, below)
		info, err := os.Stat(path)
		return path == dir || err == nil && named != nil && os.SameFile(info, named)
	})
}

// configFor returns the configuration of the k3s that a directory belongs to, or nil: this machine's
// says nothing about a copy. The system may also be mounted or unpacked below another root. moved
// means that dir is the default data directory, and k3s has another one.
func configFor(dir string) (found *k3s, moved bool, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, false, err
	}
	for root, last := dir, false; !last; root, last = filepath.Dir(root), root == "/" {
		if root != "/" && !trusted(filepath.Join(root, "etc"), dir) {
			continue
		}
		defaultDir := filepath.Join(root, k3sconfig.DefaultDataDir)
		isDefault := means(dir, defaultDir) || dir == filepath.Dir(defaultDir)
		isSystem := dir == root || dir == filepath.Join(root, filepath.Dir(k3sconfig.DefaultFile))
		c, err := k3sconfig.Load(root)
		k := &k3s{c, root}
		switch {
		case err != nil && (isDefault || isSystem):
			return nil, false, fmt.Errorf("read k3s's configuration: %w; or specify the datastore's file or address", err)
		case err != nil || c == k3sconfig.Config{} && dir == root:
		case isSystem || means(dir, k.dataDir()):
			return k, false, nil
		case isDefault:
			return k, c.DataDir != "", nil
		}
	}
	return nil, false, nil
}

// trusted reports whether etc exists, and belongs to root, to this user, or to dir's owner. Anyone
// can create /tmp/etc, and must not be able to redirect the import of a directory in /tmp.
func trusted(etc, dir string) bool {
	var e, d syscall.Stat_t
	return syscall.Lstat(etc, &e) == nil &&
		(e.Uid == 0 || int(e.Uid) == os.Geteuid() || syscall.Stat(dir, &d) == nil && e.Uid == d.Uid)
}

// followConfig opens the datastore of the k3s that dir belongs to, if there is such a k3s.
func (s *Source) followConfig(ctx context.Context, dir string) (found bool, err error) {
	if s.options.SnapshotsOnly {
		return false, nil
	}
	k, moved, err := configFor(dir)
	if k == nil {
		return false, err
	}
	if here, _ := datastoresIn(dir); moved && len(here) > 0 {
		s.warn("k3s's data-dir is %s, so the data here may be outdated", k.dataDir())
		return false, nil
	}
	if _, err := os.Stat(dir); err != nil && k.Config == (k3sconfig.Config{}) {
		return false, nil
	}
	return true, s.openK3s(ctx, *k)
}

func isConfigFile(path string) bool { return k3sconfig.IsYAML(path) || filepath.Ext(path) == ".env" }

func (s *Source) openConfigFile(ctx context.Context, path string) error {
	if s.options.SnapshotsOnly {
		return errors.New("it is a configuration file, not a snapshot")
	}
	if abs, err := filepath.Abs(path); err == nil && strings.HasSuffix(abs, k3sconfig.DefaultFile) {
		return s.openDirectory(ctx, filepath.Dir(abs)) // with the service's settings
	}
	c, err := k3sconfig.LoadFile(path)
	if err != nil {
		return err
	}
	if c.Endpoint == "" && c.DataDir == "" {
		return errors.New("it sets neither datastore-endpoint nor data-dir: specify k3s's data directory, such as " +
			k3sconfig.DefaultDataDir)
	}
	return s.openK3s(ctx, k3s{c, "/"})
}

// loopbackEtcd matches the address at which kineshim listens, but an etcd may too.
var loopbackEtcd = regexp.MustCompile(`^https?://(127\.0\.0\.1|localhost|\[::1\]):2379\b`)

// openK3s opens what k3s would use: its embedded etcd if it has one, else its datastore-endpoint,
// else state.db.
func (s *Source) openK3s(ctx context.Context, k k3s) error {
	db := k.local("db")
	found, err := datastoresIn(db)
	if err != nil {
		return err
	}
	state, etcd := filepath.Join(db, stateDB), filepath.Join(db, embeddedEtcd)
	file, isFile := SQLitePath(k.Endpoint)
	switch {
	case k.Endpoint == "":
		if len(found) == 0 {
			return fmt.Errorf("k3s has no datastore-endpoint, and there is no state.db or etcd in %s", db)
		}
	case found[etcd] == Etcd:
		s.warn("%s sets a datastore-endpoint, but k3s ignores that while it has an embedded etcd", k.EndpointFrom)
	case isFile:
		s.Name = k.local(file)
		return s.openFile(ctx, s.Name)
	case k.UsesKineshim() && found[state] == SQLite:
		s.warn("%s already points k3s at kineshim: this is the data from before that change", k.EndpointFrom)
	case k.UsesKineshim():
		return fmt.Errorf("%s already points k3s at kineshim: specify the old datastore's file or address", k.EndpointFrom)
	case loopbackEtcd.MatchString(k.Endpoint) && found[state] == SQLite:
		return fmt.Errorf("the datastore-endpoint in %s may be kineshim itself: "+
			"specify %s, or that endpoint if it is an etcd",
			k.EndpointFrom, state)
	default:
		if found[state] == SQLite {
			s.warn("%s was not read, because k3s uses the datastore-endpoint in %s", state, k.EndpointFrom)
		}
		s.Kind, s.Server = Server, k.Config
		s.Server.CAFile = k.local(k.CAFile)
		s.Server.CertFile, s.Server.KeyFile = k.local(k.CertFile), k.local(k.KeyFile)
		return nil
	}
	return s.openDataDirectory(ctx, db)
}

// SQLitePath returns the file in an address such as sqlite:///path?options.
func SQLitePath(address string) (path string, ok bool) {
	scheme, rest, isURL := strings.Cut(address, "://")
	path, _, _ = strings.Cut(strings.TrimPrefix(rest, "file:"), "?")
	return cmp.Or(path, "db/"+stateDB), isURL && slices.Contains([]string{"sqlite", "litestream", "file"}, scheme)
}

// checkStillUsed warns if the state.db that was named is one that k3s has left behind.
func (s *Source) checkStillUsed() {
	dir := filepath.Dir(s.path)
	if s.members != nil || filepath.Base(s.path) != stateDB {
		return
	}
	if _, err := os.Stat(filepath.Join(dir, embeddedEtcd)); err == nil {
		s.warn("k3s uses the embedded etcd in %s, so this file is outdated", filepath.Join(dir, "etcd"))
		return
	}
	k, _, _ := configFor(dir) // the file was named, so an unreadable configuration doesn't matter
	if k == nil || k.Endpoint == "" || k.UsesKineshim() {
		return
	}
	if _, isFile := SQLitePath(k.Endpoint); !isFile {
		s.warn("%s sets a datastore-endpoint, so this file may be outdated", k.EndpointFrom)
	}
}

// isConfigMember reports whether a file in an archive configures k3s.
func isConfigMember(name string) bool {
	return strings.Contains(name, "k3s/config.yaml") || strings.Contains(name, "k3s.service")
}

var setsEndpoint = regexp.MustCompile(`(?im)^[^#\n]*datastore[-_]endpoint`)

// checkArchivedConfig only warns: an archive doesn't get to choose where shimctl connects.
func (s *Source) checkArchivedConfig() error {
	const most = 1 << 20
	for name, f := range s.members {
		if s.Kind != SQLite || !isConfigMember(name) {
			continue
		}
		text, err := io.ReadAll(io.NewSectionReader(f, 0, most))
		if err != nil {
			return err
		}
		if setsEndpoint.Match(text) {
			s.warn("%s in the archive sets a datastore-endpoint, so %s may be outdated", name, s.path)
		}
	}
	return nil
}
