// Package etcdwal adds the end of an etcd's WAL to the content of its database. etcd answers a
// client before it stores the write in the database, so only both together have every write.
//
// All entries are applied, including those beyond the WAL's commit index, because that index doesn't
// show which writes were acknowledged. etcd applies a committed entry, and answers, before it saves
// the new index, and it flushes the index only with the next entry or at a clean exit. The WAL of a
// leader that crashed just after an answer therefore looks like that of a leader that had lost its
// majority, even after a restart. A follower may never have learned the index at all.
//
// Applying an uncommitted entry is safe: its client got a timeout or no response, which in etcd means
// that the write may still take effect. etcd itself commits it if this member wins the next election.
package etcdwal

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Entry is an entry of the Raft log.
type Entry struct {
	Index, Term uint64
	// Request is nil if the entry only concerns the members.
	Request *pb.InternalRaftRequest
}

// Read returns the entries after the index applied, in ascending order. The files must be
// consecutive. With an error, it returns the entries up to there.
func Read(ctx context.Context, files []*os.File, applied uint64) ([]Entry, error) {
	var readers []fileutil.FileReader
	for _, f := range files {
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return nil, err
		}
		readers = append(readers, fileutil.NewFileReader(f))
	}

	var entries []Entry
	for decoder := wal.NewDecoder(readers...); ctx.Err() == nil; {
		var record walpb.Record
		if err := decoder.Decode(&record); errors.Is(err, io.EOF) {
			return entries, nil
		} else if err != nil {
			return entries, err
		}

		switch record.GetType() {
		case wal.CrcType:
			decoder.UpdateCRC(record.GetCrc())
		case wal.EntryType:
			var e raftpb.Entry
			if err := proto.Unmarshal(record.GetData(), &e); err != nil {
				return entries, err
			}
			// A new leader may replace the end of the log.
			for len(entries) > 0 && entries[len(entries)-1].Index >= e.GetIndex() {
				entries = entries[:len(entries)-1]
			}
			if e.GetIndex() > applied {
				entries = append(entries, Entry{e.GetIndex(), e.GetTerm(), requestOf(&e)})
			}
		}
	}
	return entries, ctx.Err()
}

func requestOf(e *raftpb.Entry) *pb.InternalRaftRequest {
	var r pb.InternalRaftRequest
	// What isn't such a request belongs to etcd's v2 API, which only describes members.
	if e.GetType() != raftpb.EntryNormal || proto.Unmarshal(e.GetData(), &r) != nil {
		return nil
	}
	return &r
}

// txn returns the request as a transaction; nil if it is no put, deletion or transaction.
func (e Entry) txn() *pb.TxnRequest {
	var op pb.RequestOp
	switch r := e.Request; {
	case r.GetPut() != nil:
		op.Request = &pb.RequestOp_RequestPut{RequestPut: r.GetPut()}
	case r.GetDeleteRange() != nil:
		op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r.GetDeleteRange()}
	default:
		return r.GetTxn()
	}
	return &pb.TxnRequest{Success: []*pb.RequestOp{&op}}
}

// FirstKey returns the first key that the entry may write; "" if it names none.
func (e Entry) FirstKey() string {
	if keys := writtenKeys(e.txn()); len(keys) > 0 {
		return keys[0]
	}
	return ""
}

// Change describes what the entry may change; "" if it changes no key.
func (e Entry) Change() string {
	if e.Request.GetLeaseRevoke() != nil {
		return "a lease revocation"
	}
	if key := e.FirstKey(); key != "" {
		return strconv.Quote(key)
	}
	return ""
}

// writtenKeys returns the keys that either branch writes. Of a range, it returns the start.
func writtenKeys(txn *pb.TxnRequest) (keys []string) {
	for _, op := range slices.Concat(txn.GetSuccess(), txn.GetFailure()) {
		switch {
		case op.GetRequestPut() != nil:
			keys = append(keys, string(op.GetRequestPut().GetKey()))
		case op.GetRequestDeleteRange() != nil:
			keys = append(keys, string(op.GetRequestDeleteRange().GetKey()))
		case op.GetRequestTxn() != nil:
			keys = append(keys, writtenKeys(op.GetRequestTxn())...)
		}
	}
	return keys
}
