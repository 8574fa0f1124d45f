package opener

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"kineshim/k3s/k3sconfig"
	"kineshim/kineshim/snapshot/etcddb"
	"kineshim/kineshim/snapshot/etcdwal"
)

// etcdRuns reports whether etcd has the database open: bbolt locks it exclusively.
func (s *Source) etcdRuns() bool {
	fd := int(s.File.Fd())
	err := unix.Flock(fd, unix.LOCK_SH|unix.LOCK_NB)
	_ = unix.Flock(fd, unix.LOCK_UN) // closing the file would release it too
	return errors.Is(err, unix.EWOULDBLOCK)
}

// preferRunningEtcd switches to the API of k3s's embedded etcd while that runs. Its file changes
// several times a second.
func (s *Source) preferRunningEtcd() {
	server, embedded := strings.CutSuffix(s.path, "/db/"+embeddedEtcd)
	if !embedded || s.options.SnapshotsOnly || !s.etcdRuns() {
		return
	}
	tls := filepath.Join(server, "tls/etcd")
	c := k3sconfig.Config{
		Endpoint: "https://127.0.0.1:2379", EndpointFrom: "k3s's running etcd",
		CAFile:   filepath.Join(tls, "server-ca.crt"),
		CertFile: filepath.Join(tls, "client.crt"), KeyFile: filepath.Join(tls, "client.key"),
	}
	if _, err := os.Stat(c.KeyFile); err == nil {
		s.Kind, s.Server = Server, c
	}
}

// AddEtcdWAL adds to f the changes that are only in the WAL beside it. It warns of those that it can't
// add, and if that etcd is running. It reports whether it could read the WAL, so that there is nothing
// else to miss.
func (s *Source) AddEtcdWAL(ctx context.Context, f *etcddb.File) (checked bool) {
	if !f.Copied {
		return true
	}
	if s.etcdRuns() {
		s.warn("etcd is running, so its newest changes may be missing. Stop it, or use etcdctl snapshot save")
	}
	paths := s.walFilesAfter(f.Index)
	if len(paths) == 0 {
		return false // the caller warns that changes may be missing
	}

	entries, err := s.readWAL(ctx, paths, f.Index)
	if err == nil { // otherwise a record that can't be read may have replaced the entries
		entries, err = etcdwal.Apply(ctx, f, entries)
	}
	s.warnOfUnread(entries)
	if err != nil {
		s.warn("etcd's WAL can't be read to its end, so the newest changes may be missing: %v", err)
	}
	return err == nil
}

// walFilesAfter returns the paths of the WAL files that have the entries after a Raft index.
func (s *Source) walFilesAfter(applied uint64) (paths []string) {
	if filepath.Base(filepath.Dir(s.path)) != "snap" {
		return nil
	}
	dir := filepath.Join(s.path, "../../wal")
	names, _ := s.namesIn(dir) // an unreadable WAL is like none
	for _, name := range names {
		first, isWAL := firstIndex(name)
		if !isWAL {
			continue
		}
		if first <= applied+1 {
			paths = nil
		}
		paths = append(paths, filepath.Join(dir, name))
	}
	return paths
}

// firstIndex returns the Raft index at which a WAL file starts, from its name.
func firstIndex(name string) (index uint64, ok bool) {
	var sequence uint64
	_, err := fmt.Sscanf(name, "%016x-%016x.wal", &sequence, &index)
	return index, err == nil && filepath.Ext(name) == ".wal"
}

func (s *Source) readWAL(ctx context.Context, paths []string, applied uint64) ([]etcdwal.Entry, error) {
	var files []*os.File
	for _, path := range paths {
		f, err := s.companion(ctx, path)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return etcdwal.Read(ctx, files, applied)
}

func (s *Source) warnOfUnread(entries []etcdwal.Entry) {
	var newestFirst []string
	for _, e := range slices.Backward(entries) {
		if change := e.Change(); change != "" {
			newestFirst = append(newestFirst, change)
		}
		if key := e.FirstKey(); key != "" {
			s.UnreadKeys = append(s.UnreadKeys, key)
		}
	}
	if len(newestFirst) > 0 {
		s.warn("writes that are only in etcd's WAL were not read: %d (%s). To include them, start that etcd with a "+
			"majority of its members, and stop it cleanly or use etcdctl snapshot save",
			len(newestFirst), listOf(newestFirst))
	}
}
