package sharedport

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// slowly marks a call that is answered only when the test lets it.
const slowly = "slowly"

// A client that knows two servers sees no error when one of them retires and stops. Calls in
// progress are answered first.
func TestRetire_ClientsMoveToAnotherServer(t *testing.T) {
	began, goOn := make(chan struct{}, 1), make(chan struct{})
	answer := sync.OnceFunc(func() { close(goOn) })
	defer answer()
	var asked atomic.Int64
	retiring, address := start(t, nil, func(ctx context.Context) {
		asked.Add(1)
		if len(metadata.ValueFromIncomingContext(ctx, slowly)) > 0 {
			began <- struct{}{}
			<-goOn
		}
	})
	dial := func(target string, options ...grpc.DialOption) healthpb.HealthClient {
		c, err := grpc.NewClient(target, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
		must(t, err)
		t.Cleanup(func() { c.Close() })
		return healthpb.NewHealthClient(c)
	}
	check := func(c healthpb.HealthClient) error {
		_, err := c.Check(t.Context(), &healthpb.HealthCheckRequest{})
		return err
	}
	both := manual.NewBuilderWithScheme("both")
	both.InitialState(resolver.State{Addresses: []resolver.Address{{Addr: address}, {Addr: serve(t, nil, nil)}}})
	client := dial(both.Scheme()+":///", grpc.WithResolvers(both),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`))
	for asked.Load() == 0 {
		must(t, check(client))
	}
	one, underWay := dial(address), make(chan error, 1)
	go func() {
		_, err := one.Check(metadata.AppendToOutgoingContext(t.Context(), slowly, ""), &healthpb.HealthCheckRequest{})
		underWay <- err
	}()
	<-began
	watch, err := one.Watch(t.Context(), &healthpb.HealthCheckRequest{}) // Retire doesn't wait for streams
	must(t, err)
	_, err = watch.Recv()
	must(t, err)

	stopped := make(chan struct{})
	go func() {
		retiring.Retire(t.Context())
		retiring.Stop()
		close(stopped)
	}()
	for end := time.Now().Add(2 * goAwayDelay); time.Now().Before(end); {
		must(t, check(client))
	}
	select {
	case <-stopped:
		t.Error("it doesn't wait for the call that is in progress")
	default:
	}
	answer()
	must(t, <-underWay)
	<-stopped
	for range 10 {
		must(t, check(client))
	}
}
