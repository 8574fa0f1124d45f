package databases

import (
	"cmp"
	"fmt"
	"io"

	pb "kineshim/proto"
)

// Import implements Databases.
func (p *Primary) Import(in pb.Databases_ImportServer) error {
	r, err := in.Recv()
	if err != nil {
		return err
	}
	entry, err := p.entry(p.Current(), r.Name)
	if err != nil {
		return err
	}
	if entry.Name != r.Name {
		return errCopy(r.Name, entry.Name)
	}
	if p.Server() == nil {
		return fmt.Errorf("%w: see shimctl status", errPortClosed)
	}
	p.Log.Warn("importing a database", "database", r.Name, "replace", r.Replace, "operator", r.Operator)
	r.Source = cmp.Or(r.Source, r.Name)
	notes, err := p.Data.Import(in.Context(), r, pb.ReceiveDump(r, in.Recv))
	if err != nil {
		return err
	}
	return in.SendAndClose(&pb.DatabaseNotes{Notes: notes})
}

// Import implements Databases. An early return cancels the primary's stream, and with it the import.
func (r Router) Import(in pb.Databases_ImportServer) error {
	if r.Own.Data.IsPrimary() {
		return r.Own.Import(in)
	}
	out, err := r.Peer.Import(in.Context())
	if err != nil {
		return fromPeer(err)
	}
	for {
		m, err := in.Recv()
		if err != nil && err != io.EOF {
			return err
		}
		if err == io.EOF || out.Send(m) != nil { // the stream's result has the reason
			break
		}
	}
	result, err := out.CloseAndRecv()
	if err != nil {
		return fromPeer(err)
	}
	return in.SendAndClose(result)
}
