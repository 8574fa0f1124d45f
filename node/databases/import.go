package databases

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"kineshim/internal/timers"
	pb "kineshim/proto"
)

// spacePoll is short, because a load can write hundreds of megabytes per second.
const spacePoll = 100 * time.Millisecond

// Import implements Databases.
func (p *Primary) Import(in pb.Databases_ImportServer) error {
	r, err := in.Recv()
	if err != nil {
		return err
	}
	if _, err := p.entry(p.Current(), r.Name); err != nil {
		return err
	}
	server := p.Server()
	if server == nil {
		return fmt.Errorf("%w: see shimctl status", errPortClosed)
	}
	p.Log.Warn("importing a database", "database", r.Name, "replace", r.Replace, "operator", r.Operator)
	r.Source = cmp.Or(r.Source, r.Name)
	ctx, cancel := context.WithCancel(in.Context())
	watched := make(chan error, 1)
	go func() {
		defer cancel()
		watched <- p.watchSpace(ctx)
	}()
	notes, err := p.Data.Import(ctx, r, pb.ReceiveDump(r, in.Recv), server.PaceImport)
	cancel()
	if low := <-watched; low != nil && err != nil {
		return fmt.Errorf("the import was stopped: %w (%v)", low, err) // gRPC would report a wrapped cancellation
	}
	if err != nil {
		return err
	}
	return in.SendAndClose(&pb.DatabaseNotes{Notes: notes})
}

// watchSpace returns an error as soon as applications must not write, or nil when ctx is done.
func (p *Primary) watchSpace(ctx context.Context) error {
	for {
		if err := p.Server().CheckSpace(); err != nil || !timers.Sleep(ctx, spacePoll) {
			return err
		}
	}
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
