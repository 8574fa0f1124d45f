package httpapi

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/membudget"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	etcdgw "go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	electiongw "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	lockgw "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

// gateway returns etcd's JSON API under /v3/, with etcd's field names and base64 values. As in
// etcd, a caller passes a token in the Authorization header; the name in a client certificate is
// ignored.
func (a *API) gateway(ctx context.Context) (http.Handler, error) {
	mux := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, compatErrors{&runtime.HTTPBodyMarshaler{Marshaler: &runtime.JSONPb{
			UseProtoNames:  true,
			DiscardUnknown: true,
		}}}),
		// The metadata of in-process calls is trusted, so none may come from HTTP headers.
		runtime.WithIncomingHeaderMatcher(func(string) (string, bool) { return "", false }),
		runtime.WithMetadata(func(_ context.Context, r *http.Request) metadata.MD {
			md := metadata.Pairs(caller.ForwardedKey, a.Node, caller.AuthorityKey, r.Host)
			if r.TLS != nil {
				md.Set(caller.TLSKey, "true")
			}
			return md
		}))
	for _, register := range []func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error{
		etcdgw.RegisterKVHandler, etcdgw.RegisterWatchHandler, etcdgw.RegisterLeaseHandler, etcdgw.RegisterClusterHandler,
		etcdgw.RegisterMaintenanceHandler, etcdgw.RegisterAuthHandler, lockgw.RegisterLockHandler,
		electiongw.RegisterElectionHandler,
	} {
		if err := register(ctx, mux, a.Conn); err != nil {
			return nil, err
		}
	}
	return rejectBrowsers(newJSONBodies(a.MaxRequestBytes).admit(a.reserveMemory(mux))), nil
}

const (
	// jsonCopies is the peak memory of a response relative to its size: the decoded message, and its
	// JSON in a buffer that grows.
	jsonCopies = 4
	// StreamClient is the name under which all of the gateway's streams share one connection's part
	// of the memory budget.
	StreamClient = "JSON streams"
)

// reserveMemory gives each request a reservation, which lasts until its client has read the JSON.
func (a *API) reserveMemory(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		terms := membudget.Terms{Client: r.RemoteAddr, Copies: jsonCopies}
		if isStream(r) {
			terms.Client = StreamClient
		}
		ctx, reservation := a.Budget.Reserve(r.Context(), terms)
		defer reservation.Release()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// isStream reports whether a request's messages are passed on one by one, in both directions.
func isStream(r *http.Request) bool {
	return r.URL.Path == "/v3/watch" || r.URL.Path == "/v3/lease/keepalive"
}

// oldAPI is the path of the JSON API in etcd 3.3. Later versions still serve it.
const oldAPI = "/v3beta/"

// rewriteOldAPI maps a path under oldAPI to /v3/.
func rewriteOldAPI(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = "/v3/" + strings.TrimPrefix(r.URL.Path, oldAPI)
		next.ServeHTTP(w, r)
	})
}

// rejectBrowsers rejects requests from web pages. Without TLS, any page opened on this machine
// could otherwise read and write keys. Comparing Origin with Host doesn't help, because DNS
// rebinding to 127.0.0.1 makes them match. An allowlist like etcd's --host-whitelist would need
// every name that clients use. This endpoint serves no web pages, and only browsers send these
// headers; they send Origin with every POST.
func rejectBrowsers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if site := r.Header.Get("Sec-Fetch-Site"); r.Header.Get("Origin") != "" || site != "" && site != "none" {
			http.Error(w, "kineshim: requests from web pages are not allowed: "+
				"use a client that does not send the Origin header", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// compatErrors writes errors with the fields of both etcd 3.6 and earlier versions. Clients such as
// Patroni look for the old ones.
type compatErrors struct{ runtime.Marshaler }

// Marshal implements runtime.Marshaler.
func (m compatErrors) Marshal(v any) ([]byte, error) {
	switch v := v.(type) {
	case *spb.Status: // unary
		return json.Marshal(jsonError(codes.Code(v.Code), v.Message))
	case map[string]proto.Message: // streaming
		if s, ok := v["error"].(*spb.Status); ok {
			return json.Marshal(map[string]any{"error": map[string]any{
				"code": s.Code, "message": s.Message, "grpc_code": s.Code,
				"http_code": runtime.HTTPStatusFromCode(codes.Code(s.Code)),
			}})
		}
	}
	return m.Marshaler.Marshal(v)
}

// jsonError is the body of a failed call.
func jsonError(code codes.Code, message string) map[string]any {
	return map[string]any{"code": int32(code), "message": message, "error": message}
}
