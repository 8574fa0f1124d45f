package failovercmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/failover/shutdown"
	"kineshim/internal/timers"
	"kineshim/proto"
)

const (
	// shutdownTimeout exceeds the sum of a node's own limits.
	shutdownTimeout = 2 * time.Minute
	// shutdownGap is how long the control socket may be closed while the node stops its last parts.
	shutdownGap  = 5 * time.Second
	shutdownPoll = 100 * time.Millisecond
)

// NewShutdown returns the command shutdown.
func NewShutdown(a *command.App) *cobra.Command {
	var d time.Duration
	cmd := &cobra.Command{
		Use:   "shutdown",
		Short: "stop both servers before the power goes off, for a UPS",
		Long: `shutdown stops the datastore on both servers, without a failover and without losing a write. When it
returns, the machines can be powered off in any order. It doesn't power them off, and asks for no
confirmation. Run it on either server, or on both.

If the standby is in sync, either server can then resume with the witness, even if the witness is
down during the shutdown. Otherwise the command names the server that must return.

The cluster starts again by itself: when the machines boot or, if they stay on, after the time given
by --for. To start it earlier, run systemctl restart kineshim on both servers.`,
		Example: `  sudo shimctl shutdown
  sudo shimctl shutdown --for 30m`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error { return shutDown(ctx, a, d) }),
	}
	cmd.Flags().DurationVar(&d, "for", 5*time.Minute, "start again after this `duration` if the machines are still on")
	return cmd
}

func shutDown(ctx context.Context, a *command.App, d time.Duration) error {
	switch {
	case d < shutdown.MinDuration || d > shutdown.MaxDuration:
		return exitcode.Errorf(exitcode.Usage, "--for=%v must be between %v and %v", d, shutdown.MinDuration,
			shutdown.MaxDuration)
	case a.IsRemote():
		return errors.New("the cluster can only be shut down on a data node: run sudo shimctl shutdown there")
	}
	r, err := awaitShutdown(ctx, a, &proto.ShutdownRequest{ForMs: d.Milliseconds(), Operator: client.Operator()})
	switch {
	case err != nil:
		return err
	case r.GetError() != "":
		printWhoMustReturn(a, r)
		return fmt.Errorf("this node did not stop cleanly: %s; see its log (journalctl -u kineshim)", r.GetError())
	case r.GetOtherStopped():
		fmt.Fprintln(a.Stdout, "Both data nodes have stopped. The machines can be powered off in any order.")
	default:
		fmt.Fprintln(a.Stdout, "This node has stopped. The other one did not confirm: if it is running, run this there too.")
	}

	printWhoMustReturn(a, r)
	fmt.Fprintf(a.Stdout, "kineshim starts again at the next boot, or in %v.\n",
		(time.Duration(r.GetStartsInMs()) * time.Millisecond).Round(time.Second))
	return nil
}

func printWhoMustReturn(a *command.App, r *proto.ShutdownResponse) {
	switch {
	case r.GetMustReturn() != "":
		fmt.Fprintf(a.Stdout, "%s must return: the other server won't take over, because it may lack writes "+
			"or failover is paused.\n", r.GetMustReturn())
	case !r.GetOtherStopped():
		fmt.Fprintln(a.Stdout, "If the other server has continued without this one, it must return.")
	}
}

// awaitShutdown repeats the request until the node has stopped. Even the first one may find the
// socket closed, if the other server has begun the shutdown.
func awaitShutdown(ctx context.Context, a *command.App,
	request *proto.ShutdownRequest) (*proto.ShutdownResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	paths := a.SocketPaths()
	for i, heard := 0, time.Now(); ; i++ {
		path := paths[i%len(paths)]
		r, retry, err := askShutdown(ctx, a, path, request)
		switch {
		case r.GetDone():
			return r, nil
		case err == nil:
			paths, heard, request.ForMs = []string{path}, time.Now(), 0
		case !retry || time.Since(heard) > shutdownGap:
			return nil, err
		}
		if !timers.Sleep(ctx, shutdownPoll) {
			return nil, fmt.Errorf("stopped waiting (%w); a shutdown that has begun continues", ctx.Err())
		}
	}
}

func askShutdown(ctx context.Context, a *command.App, path string,
	request *proto.ShutdownRequest) (r *proto.ShutdownResponse, retry bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	conn, err := a.Dial(ctx, path)
	if err != nil {
		return nil, !errors.Is(err, client.ErrSocketPermission), err
	}
	defer conn.Close()
	if r, err = proto.NewShutdownControlClient(conn).Shutdown(ctx, request); err != nil {
		code := status.Code(err)
		return nil, code == codes.Unavailable || code == codes.DeadlineExceeded, client.ExplainCallError(path, err)
	}
	return r, false, nil
}
