package kineshim

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"time"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/httpapi"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/wire"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/version"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/reflection"
)

const (
	// overheadBytes is what etcd allows gRPC on top of the request size limit (grpcOverheadBytes).
	overheadBytes = 512 * 1024
	// clientWorkers and otherWorkers size gRPC's worker pools, whose stacks grow only once. A call
	// that finds no idle worker gets its own goroutine, which costs 10% more. Each stream occupies a
	// worker, and an API server has a watch stream per resource type. 512 workers are no faster.
	clientWorkers, otherWorkers = 256, 64
	// minKeepalive is how often a client may ping; etcd's --grpc-keepalive-min-time.
	minKeepalive = 5 * time.Second
	// handshakeTimeout limits a connection's TLS and HTTP/2 handshakes. gRPC's default of two minutes
	// is too long for a silent client.
	handshakeTimeout = 10 * time.Second
	// maxConcurrent limits the calls and streams in flight on one connection to what a session
	// accepts from all clients. Further calls block in the client, so the limit is generous. etcd has
	// none.
	maxConcurrent = maxCalls
	// maxHeaderBytes limits a call's metadata. A token takes a few hundred bytes. gRPC allows 16 MB.
	maxHeaderBytes = 64 << 10
	// streamWindow and connWindow are static HTTP/2 flow control windows. By default gRPC adapts them
	// to the network, which costs a ping for nearly every request.
	streamWindow = 512 << 10
	connWindow   = 2 << 20
	// readBuffer is the memory that each connection keeps while it is idle. gRPC's default of 32 KiB
	// would be three quarters of what an idle client costs.
	readBuffer = 8 << 10
)

// ClientServerOptions returns the options of the gRPC server at the client address.
func (e *Endpoint) ClientServerOptions() []grpc.ServerOption { return e.serverOptions(fromClients) }

// ClientSettings returns the HTTP/2 settings that result from ClientServerOptions.
func ClientSettings() []http2.Setting {
	return []http2.Setting{{ID: http2.SettingMaxConcurrentStreams, Val: fromClients.concurrent()},
		{ID: http2.SettingMaxHeaderListSize, Val: fromClients.headerBytes()}}
}

// ClientTraffic returns the bytes of gRPC messages that were received from clients and sent to them.
func (e *Endpoint) ClientTraffic() (received, sent uint64) {
	return e.clientTraffic.Received.Load(), e.clientTraffic.Sent.Load()
}

// ControlServerOptions returns the options of the gRPC server on the control socket. Its callers
// have all permissions, since the operating system controls access to the socket. Other services
// may share the server.
func (e *Endpoint) ControlServerOptions() []grpc.ServerOption { return e.serverOptions(fromOperator) }

// PeerServerOptions returns the options of the gRPC server at the peer address. Other services may
// share the server: only etcd's are intercepted. A call that arrives there is never forwarded
// again.
func (e *Endpoint) PeerServerOptions() []grpc.ServerOption { return e.serverOptions(fromPeer) }

// origin is the kind of caller that a server has.
type origin int

const (
	fromClients origin = iota
	fromOperator
	fromPeer
	// fromInside is this node, acting for a client; see innerConn.
	fromInside
)

// context returns a call's context without the metadata that its caller must not send.
func (o origin) context(ctx context.Context) context.Context {
	switch o {
	case fromClients:
		return caller.DropNodeMetadata(ctx)
	case fromOperator:
		return caller.AsOperator(caller.DropNodeMetadata(ctx))
	case fromInside:
		return caller.ClientAuthority(ctx)
	}
	return ctx
}

// terms returns the terms on which a call or stream gets memory for its responses.
func (o origin) terms(ctx context.Context, stream bool) membudget.Terms {
	t := membudget.Terms{Stream: stream}
	if o.trusted() {
		t.Allowance = metadata.ValueFromIncomingContext(ctx, caller.AllowanceKey)
	}
	switch {
	case o == fromInside && stream:
		t.Client = httpapi.StreamClient
	case o == fromInside:
		t.Prepaid = t.Allowance != nil
	}
	return t
}

// trusted reports whether calls may carry the metadata that only nodes send.
func (o origin) trusted() bool { return o == fromPeer || o == fromInside }

// concurrent limits the calls in flight on one connection. A node sends all its clients' calls over
// one connection, and has already limited them.
func (o origin) concurrent() uint32 {
	if o.trusted() {
		return math.MaxUint32
	}
	return maxConcurrent
}

// workers returns how many goroutines a server keeps for calls.
func (o origin) workers() uint32 {
	if o == fromClients {
		return clientWorkers
	}
	return otherWorkers
}

// headerBytes limits a call's metadata. A node adds its own to a client's.
func (o origin) headerBytes() uint32 {
	if o.trusted() {
		return 2 * maxHeaderBytes
	}
	return maxHeaderBytes
}

// maxRequest is the size limit of requests.
func (e *Endpoint) maxRequest() int {
	return cmp.Or(e.opt.MaxRequestBytes, engine.DefaultMaxRequestBytes)
}

func (e *Endpoint) serverOptions(from origin) []grpc.ServerOption {
	codec := wire.NewCodec()
	codec.Budget = e.budget
	if from == fromClients {
		codec.Traffic = &e.clientTraffic
	}
	return []grpc.ServerOption{
		grpc.ForceServerCodecV2(codec),
		grpc.MaxRecvMsgSize(e.maxRequest() + overheadBytes),
		grpc.NumStreamWorkers(from.workers()),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.ChainUnaryInterceptor(e.interceptUnary(from)),
		grpc.ChainStreamInterceptor(e.interceptStream(from)),
		// As in etcd, clients may ping only while they have a call in flight. The other node always
		// pings.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minKeepalive,
			PermitWithoutStream: from == fromPeer}),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.MaxConcurrentStreams(from.concurrent()),
		grpc.MaxHeaderListSize(from.headerBytes()),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.ReadBufferSize(readBuffer),
	}
}

// Register registers etcd's services, gRPC health and reflection on a server created with
// ClientServerOptions, ControlServerOptions or PeerServerOptions.
func (e *Endpoint) Register(s *grpc.Server) {
	registerEtcd(wire.Registrar{Server: s})
	e.registerConcurrency(wire.Registrar{Server: s})
	healthpb.RegisterHealthServer(wire.Registrar{Server: s}, &health{endpoint: e})
	reflection.Register(s)
}

// registerEtcd declares the methods of etcd's services. The interceptors serve all their calls.
func registerEtcd(s grpc.ServiceRegistrar) {
	etcdserverpb.RegisterKVServer(s, &etcdserverpb.UnimplementedKVServer{})
	etcdserverpb.RegisterWatchServer(s, &etcdserverpb.UnimplementedWatchServer{})
	etcdserverpb.RegisterLeaseServer(s, &etcdserverpb.UnimplementedLeaseServer{})
	etcdserverpb.RegisterClusterServer(s, &etcdserverpb.UnimplementedClusterServer{})
	etcdserverpb.RegisterMaintenanceServer(s, &etcdserverpb.UnimplementedMaintenanceServer{})
	etcdserverpb.RegisterAuthServer(s, &etcdserverpb.UnimplementedAuthServer{})
}

// Pages returns the handler of etcd's HTTP API for the client port.
func (e *Endpoint) Pages(versions version.Versions, metrics http.Handler) (http.Handler, error) {
	api := &httpapi.API{
		Node: e.opt.Node, Conn: e.inner.ClientConn, Read: e.dispatcher.readAsNode, Route: e.opt.Router.Route,
		Budget: e.budget, MaxRequestBytes: e.maxRequest(), Versions: versions, Metrics: metrics,
	}
	return api.Handler(e.life)
}
