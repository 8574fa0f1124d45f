package control

import (
	"context"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/failover/datanode"
	pb "kineshim/proto"
)

// RestoreOptions control how a snapshot is restored.
type RestoreOptions struct {
	// Replace allows a restore although the store has keys, which are lost. KeepRevision continues
	// at the snapshot's revision if the store has not reached it.
	Replace, KeepRevision bool
}

// Restorer replaces all data on the primary by a snapshot. Its errors are gRPC statuses.
type Restorer interface {
	Restore(ctx context.Context, snapshot io.Reader, o RestoreOptions) (keys, revision int64, err error)
}

// Restore passes a snapshot to this node's Restorer.
func (s Server) Restore(stream pb.Control_RestoreServer) error {
	if s.Restorer == nil {
		return status.Error(codes.Unimplemented, "this node can't restore snapshots")
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	began := time.Now()
	s.Node.Transact(func(v *datanode.View) { v.Requests.Restores++ })
	defer s.Node.Transact(func(v *datanode.View) { v.Requests.Restores-- })
	s.Node.Log.Warn("restoring a snapshot at an operator's request", "operator", first.Operator,
		"replace", first.Replace, "keepRevision", first.KeepRevision)
	keys, revision, err := s.Restorer.Restore(stream.Context(), &uploaded{stream: stream, rest: first.Data},
		RestoreOptions{Replace: first.Replace, KeepRevision: first.KeepRevision})
	if err != nil {
		s.Node.Log.Warn("the snapshot was not restored", "operator", first.Operator, "error", err)
		return err
	}
	s.Node.TableReplaced()
	return stream.SendAndClose(&pb.RestoreResponse{Keys: keys, Revision: revision,
		TookMs: time.Since(began).Milliseconds()})
}

// uploaded reads the data of an upload stream.
type uploaded struct {
	stream pb.Control_RestoreServer
	rest   []byte
}

// Read returns io.EOF when the client has sent everything.
func (u *uploaded) Read(p []byte) (int, error) {
	for len(u.rest) == 0 {
		m, err := u.stream.Recv()
		if err != nil {
			return 0, err
		}
		u.rest = m.Data
	}
	n := copy(p, u.rest)
	u.rest = u.rest[n:]
	return n, nil
}
