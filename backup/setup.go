package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/backup/archive"
	"kineshim/backup/destination"
	"kineshim/backup/envelope"
	"kineshim/backup/store"
	pb "kineshim/proto"
)

// Test implements BackupControl. It also sets the destination up.
func (c ControlServer) Test(ctx context.Context, r *pb.TestBackupRequest) (*pb.TestBackupResponse, error) {
	m := c.Manager
	if m.Rehearsal {
		return nil, refuse(errors.New("this cluster is a rehearsal, and needs no backup: " +
			"a recovery could mistake that for the real cluster's"))
	}

	notes, err := m.test(ctx, r, true)
	if err != nil {
		return nil, refuse(fmt.Errorf("%s: %w", m.Node, err))
	}
	other, err := m.Peer.Test(ctx, r)
	switch status.Code(err) {
	case codes.Unavailable:
		notes = append(notes, m.Other+" is unreachable, so the destination was not tested from there.")
	case codes.OK:
		if len(notes) == 0 { // otherwise, they are most likely the same
			notes = other.GetNotes()
		}
	default:
		return nil, err
	}
	return &pb.TestBackupResponse{Notes: notes}, nil
}

// Test implements BackupPeer.
func (p PeerServer) Test(ctx context.Context, r *pb.TestBackupRequest) (*pb.TestBackupResponse, error) {
	notes, err := p.Manager.test(ctx, r, false)
	if err != nil {
		return nil, refuse(fmt.Errorf("%s: %w", p.Manager.Node, err))
	}
	return &pb.TestBackupResponse{Notes: notes}, nil
}

// test probes a destination. Only the first node creates the marker, so the second one proves that
// it sees the same place.
func (m *Manager) test(ctx context.Context, r *pb.TestBackupRequest, first bool) (notes []string, _ error) {
	var o destination.Options
	if json.Unmarshal(r.GetDestination(), &o) != nil { // the error could quote a secret
		return nil, errors.New("the destination is not valid JSON")
	}
	a := &archive.Archive{TempDir: m.DataDir}
	var err error
	if a.Key, err = envelope.ParseKey(r.GetKey()); err != nil {
		return nil, err
	}
	if !r.GetSameDisk() && destination.OnOwnDisk(o.To, m.DataDir) {
		return nil, fmt.Errorf("%s is on this server's own disk, so it would be lost with the server: "+
			"mount the NAS there, or add --same-disk", o.To)
	}
	if a.Store, err = destination.Open(ctx, o); err != nil {
		return nil, err
	}
	defer a.Store.Close()
	marked, err := a.HasMarker(ctx)
	if err == nil && !marked {
		err = fmt.Errorf("it doesn't see the file %s that %s has written: both servers need the same share at %s",
			store.Marker, m.Other, o.To)
		if first {
			err = a.PutMarker(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	undeletable, err := a.Probe(ctx, m.Cluster)
	if errors.Is(err, archive.ErrWrongKey) {
		err = fmt.Errorf("%w: name that with --recovery-key-file, or choose another path", err)
	}
	if undeletable != nil {
		notes = append(notes, fmt.Sprintf("Objects can't be deleted, so old backups will accumulate: %v", undeletable))
	}
	return notes, err
}
