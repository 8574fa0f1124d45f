package audit

import (
	"fmt"
	"math"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
)

// reconnect limits the backoff between connection attempts, so that a measurement shows the
// server's pause and not the client's.
var reconnect = grpc.WithConnectParams(grpc.ConnectParams{
	Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.6, MaxDelay: 100 * time.Millisecond},
	MinConnectTimeout: time.Second,
})

// Dial creates a client for one node. It connects on first use.
func Dial(url string) (*clientv3.Client, error) { return DialAll([]string{url}) }

// DialAll creates a client for several nodes, which spreads its requests as etcd's client does. It
// connects on first use.
func DialAll(urls []string, options ...grpc.DialOption) (*clientv3.Client, error) {
	c, err := clientv3.New(ClientConfig(urls, options...))
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", strings.Join(urls, ", "), err)
	}
	return c, nil
}

// ClientConfig configures DialAll's clients.
func ClientConfig(urls []string, options ...grpc.DialOption) clientv3.Config {
	return clientv3.Config{
		Endpoints:            urls,
		Logger:               zap.NewNop(),
		DialOptions:          append([]grpc.DialOption{reconnect}, options...),
		DialKeepAliveTime:    5 * time.Second,
		DialKeepAliveTimeout: 2 * time.Second,
	}
}

// Connect connects to a node's address without etcd's client, on first use. Nothing is retried, and
// no pings are sent, so connections to a frozen node stay open.
func Connect(address string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient("passthrough:///"+address, append(options, reconnect,
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(), grpc.WithIdleTimeout(0),
		grpc.WithDisableServiceConfig(), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))...)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	return conn, nil
}
