package rootjob

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"kineshim/internal/health"
	"kineshim/proto"
)

// submitTimeout allows for a slow disk, to which the daemon writes at a unit's first submission.
const submitTimeout = 10 * time.Second

// Dialer connects to this server's kineshim.
type Dialer func(context.Context) (*Daemon, error)

// Daemon is a connection to this server's kineshim. Jobs use it, and so do the commands that do a
// job's work at once.
type Daemon struct {
	Conn   *grpc.ClientConn
	Socket string
	// Status is from when it was connected, or last refreshed.
	Status *proto.StatusResponse
	// Timeout limits a request that the daemon answers from memory.
	Timeout time.Duration
	// Explain translates the error of a request to a socket for operators.
	Explain func(socket string, err error) error
	// Say words the conditions that are submitted, because parameters don't cross the socket.
	Say func(health.Report) health.Report
	// Dial opens another connection.
	Dial Dialer
}

// Close closes the connection.
func (d *Daemon) Close() { _ = d.Conn.Close() } // it fails only if already closed

// Self returns this server's name.
func (d *Daemon) Self() string { return d.Status.GetNode() }

// KV returns a client of the datastore. It is valid until the next Refresh.
func (d *Daemon) KV() etcdserverpb.KVClient { return etcdserverpb.NewKVClient(d.Conn) }

// Call sends a request within the daemon's timeout, and explains a failure.
func Call[Request, Response any](ctx context.Context, d *Daemon,
	send func(context.Context, Request, ...grpc.CallOption) (Response, error), request Request) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()

	response, err := send(ctx, request)
	if err != nil {
		return response, d.Explain(d.Socket, err)
	}
	return response, nil
}

// CurrentStatus requests the status. Unlike Refresh, it is safe for concurrent use.
func (d *Daemon) CurrentStatus(ctx context.Context) (*proto.StatusResponse, error) {
	return Call(ctx, d, proto.NewControlClient(d.Conn).Status, &proto.StatusRequest{})
}

// Refresh updates Status, and reconnects if the daemon has restarted.
func (d *Daemon) Refresh(ctx context.Context) error {
	if status, err := d.CurrentStatus(ctx); err == nil {
		d.Status = status
		return nil
	}

	fresh, err := d.Dial(ctx)
	if err != nil {
		return err
	}
	d.Close()
	d.Conn = fresh.Conn
	d.Socket = fresh.Socket
	d.Status = fresh.Status
	return nil
}

// Submit hands conditions to the daemon, which sets their subject. They become unknown after validFor.
func (d *Daemon) Submit(ctx context.Context, validFor time.Duration, all ...health.Condition) error {
	request := &proto.SubmitConditionsRequest{
		Conditions: proto.Conditions(d.Say(all).Sanitized()),
		ValidMs:    validFor.Milliseconds(),
	}

	ctx, cancel := context.WithTimeout(ctx, max(d.Timeout, submitTimeout))
	defer cancel()
	if _, err := proto.NewHostChecksControlClient(d.Conn).Submit(ctx, request); err != nil {
		return fmt.Errorf("submit the results to kineshim: %w", err)
	}
	return nil
}
