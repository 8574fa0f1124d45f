package transfercmd

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/kineshim/snapshot/transfer"
	"kineshim/proto"
)

// upload is the step with which every restore and import replaces the cluster's keys.
type upload struct {
	restoreOptions
	outcomes
	data transfer.Data
	size int64
}

// run sends the data to the primary, which verifies all of it before it replaces anything. It also
// returns what it has sent, which includes the switches that were kept.
func (u upload) run(ctx context.Context, a *command.App, n *client.Node) (
	r *proto.RestoreResponse, sent transfer.Data, err error) {
	const unreadable = "read the file: %w; nothing has changed"
	kv := etcdserverpb.NewKVClient(n.Conn)
	var kept protection
	if u.replace { // otherwise the cluster is empty, or refuses
		if kept, err = readProtection(ctx, a, kv, u.data); err != nil {
			return nil, nil, fmt.Errorf(unreadable, err)
		}
	}
	sent = u.data.WithKeys(kept.switches)

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := n.Control.Restore(ctx)
	if err != nil {
		return nil, nil, client.ExplainCallError(n.Address, err)
	}
	reader, stop := sent.Pipe(ctx)
	defer stop()

	show := a.NewProgress(u.activity)
	defer show.Clear()
	first := &proto.RestoreRequest{Replace: u.replace, KeepRevision: u.keepRevision, Operator: client.Operator()}
	whole, err := send(stream, first, reader, func(done int64) { show.Bytes(min(done, u.size), u.size) })
	if err != nil {
		return nil, nil, fmt.Errorf(unreadable, err) // the stream is canceled before it completes
	}

	show.Say(u.activity + ": the primary is verifying and writing the data")
	r, err = stream.CloseAndRecv()
	show.Clear()
	if err != nil {
		return nil, nil, u.explain(n.Address, err, whole)
	}

	kept.putBackVolumes(ctx, a, kv)
	return r, sent, nil
}
