package opener

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"kineshim/internal/k3s/k3sconfig"
	"kineshim/kineshim/snapshot/etcddb"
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

// CheckEtcd warns if the etcd that a database belongs to is running, or has changes that are only in
// its WAL. It reports whether it could read the WAL, so that there is nothing else to miss.
func (s *Source) CheckEtcd(ctx context.Context, f *etcddb.File) (checked bool) {
	if !f.Copied {
		return true
	}
	if s.etcdRuns() {
		s.warn("etcd is running, and its newest changes are not in this file yet. " +
			"Stop it, or use etcdctl snapshot save")
	}
	if filepath.Base(filepath.Dir(s.path)) != "snap" {
		return false
	}
	dir := filepath.Join(s.path, "../../wal")
	names, _ := s.namesIn(dir) // without a WAL, the caller warns that changes may be missing
	names = slices.DeleteFunc(names, func(name string) bool { _, ok := firstIndex(name); return !ok })
	for len(names) > 1 {
		if next, _ := firstIndex(names[1]); next > f.Index+1 {
			break
		}
		names = names[1:]
	}
	if len(names) == 0 {
		return false
	}
	changes, err := s.changesAfter(ctx, f.Index, dir, names)
	if len(changes) > 0 {
		var newestFirst []string
		for _, index := range slices.Backward(slices.Sorted(maps.Keys(changes))) {
			newestFirst = append(newestFirst, changes[index])
			if key, err := strconv.Unquote(changes[index]); err == nil { // otherwise it is a lease revocation
				s.UnreadKeys = append(s.UnreadKeys, key)
			}
		}
		s.warn("writes that are only in etcd's WAL were not read: %d (%s). To include them, start that etcd, "+
			"and stop it cleanly or use etcdctl snapshot save", len(changes), listOf(newestFirst))
	}
	if err != nil {
		s.warn("etcd's WAL can't be read to its end, so the newest changes may be missing: %v", err)
	}
	return err == nil
}

// firstIndex returns the Raft index at which a WAL file starts, from its name.
func firstIndex(name string) (index uint64, ok bool) {
	var sequence uint64
	_, err := fmt.Sscanf(name, "%016x-%016x.wal", &sequence, &index)
	return index, err == nil && filepath.Ext(name) == ".wal"
}

// changesAfter describes the writes in the WAL after a Raft index, by their index.
func (s *Source) changesAfter(ctx context.Context, applied uint64, dir string, names []string) (
	map[uint64]string, error) {
	var files []fileutil.FileReader
	for _, name := range names {
		f, err := s.companion(ctx, filepath.Join(dir, name))
		if err == nil {
			_, err = f.Seek(0, io.SeekStart)
		}
		if err != nil {
			return nil, err
		}
		files = append(files, fileutil.NewFileReader(f))
	}
	changes := map[uint64]string{}
	var last uint64
	for decoder := wal.NewDecoder(files...); ctx.Err() == nil; {
		var record walpb.Record
		if err := decoder.Decode(&record); errors.Is(err, io.EOF) {
			return changes, nil
		} else if err != nil {
			return changes, err
		}
		switch record.GetType() {
		case wal.CrcType:
			decoder.UpdateCRC(record.GetCrc())
		case wal.EntryType:
			var e raftpb.Entry
			if err := proto.Unmarshal(record.GetData(), &e); err != nil {
				return changes, err
			}
			if e.GetIndex() <= last { // a new leader has replaced the end of the log
				maps.DeleteFunc(changes, func(index uint64, _ string) bool { return index >= e.GetIndex() })
			}
			if last = e.GetIndex(); last > applied && e.GetType() == raftpb.EntryNormal {
				if what := describeWrite(e.GetData()); what != "" {
					changes[last] = what
				}
			}
		}
	}
	return changes, ctx.Err()
}

// describeWrite returns the first key that a Raft entry writes; "" if it changes no key.
func describeWrite(entry []byte) string {
	var r etcdserverpb.InternalRaftRequest
	if proto.Unmarshal(entry, &r) != nil {
		return "" // a request of etcd's v2 API, which only describes members
	}
	if r.GetLeaseRevoke() != nil {
		return "a lease revocation"
	}
	return firstWrite(r.GetPut(), r.GetDeleteRange(), r.GetTxn())
}

func firstWrite(put *etcdserverpb.PutRequest, del *etcdserverpb.DeleteRangeRequest,
	txn *etcdserverpb.TxnRequest) string {
	switch {
	case put != nil:
		return strconv.Quote(string(put.GetKey()))
	case del != nil:
		return strconv.Quote(string(del.GetKey()))
	}
	for _, op := range slices.Concat(txn.GetSuccess(), txn.GetFailure()) {
		if key := firstWrite(op.GetRequestPut(), op.GetRequestDeleteRange(), op.GetRequestTxn()); key != "" {
			return key
		}
	}
	return ""
}
