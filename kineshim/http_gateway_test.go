package kineshim

import (
	"bufio"
	"context"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/wire"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/api/v3/version"
)

// post sends JSON to a node and returns the response, whose body the caller closes.
func post(t *testing.T, n *node, path, body string, header http.Header) *http.Response {
	t.Helper()
	pages, err := n.endpoint.Pages(version.Versions{}, http.NotFoundHandler())
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(pages)
	t.Cleanup(s.Close)
	r, err := http.NewRequestWithContext(soon(t), http.MethodPost, s.URL+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header, r.Host = header, header.Get("Host")
	answer, err := s.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	return answer
}

func base64Of(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

func TestGateway_UsesCallerCredentials(t *testing.T) {
	primary, standby := startPair(t)
	for _, n := range []*node{primary, standby} {
		var who caller.Credentials
		primary.engine.onRange = func(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
			who = caller.CredentialsOf(ctx)
			return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 5},
				Kvs: []*mvccpb.KeyValue{{Key: r.Key, ModRevision: 4}}}, nil
		}
		answer := post(t, n, "/v3/kv/range", `{"key":"`+base64Of("name")+`","unknown":1}`, http.Header{
			"Authorization": {"token.1"}, "Grpc-Metadata-Kineshim-Operator": {"true"}, "Kineshim-Operator": {"true"},
		})
		body, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if want := `"kvs":[{"key":"` + base64Of("name") + `","mod_revision":"4"}]`; err != nil || answer.StatusCode != 200 ||
			!strings.Contains(strings.ReplaceAll(string(body), " ", ""), want) {
			t.Errorf("%s: %s %s, %v", n.endpoint.opt.Node, answer.Status, body, err)
		}
		if who != (caller.Credentials{Token: "token.1"}) {
			t.Errorf("%s: the caller has %+v", n.endpoint.opt.Node, who)
		}
	}
}

func TestGateway_ElectionUsesCallerCredentials(t *testing.T) {
	primary, standby := startPair(t)
	for _, n := range []*node{primary, standby} {
		var who caller.Credentials
		primary.engine.onRange = func(ctx context.Context, _ *pb.RangeRequest) (*pb.RangeResponse, error) {
			who = caller.CredentialsOf(ctx)
			return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 5},
				Kvs: []*mvccpb.KeyValue{{Key: []byte("job/1"), Value: []byte("me")}}}, nil
		}
		answer := post(t, n, "/v3/election/leader", `{"name":"`+base64Of("job")+`"}`,
			http.Header{"Authorization": {"token.1"}})
		body, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil || answer.StatusCode != 200 || !strings.Contains(string(body), base64Of("me")) {
			t.Errorf("%s: %s %s, %v", n.endpoint.opt.Node, answer.Status, body, err)
		}
		if who != (caller.Credentials{Token: "token.1"}) {
			t.Errorf("%s: the caller has %+v", n.endpoint.opt.Node, who)
		}
	}
}

func TestGateway_WatchOutlivesRequestBody(t *testing.T) {
	primary := startPrimary(t, "a")
	primary.engine.onWatch = func(ws pb.Watch_WatchServer) error {
		if _, err := ws.Recv(); err != nil {
			return err
		}
		for revision := range int64(2) {
			if err := ws.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: revision + 1}}); err != nil {
				return err
			}
		}
		<-ws.Context().Done()
		return nil
	}
	answer := post(t, primary, "/v3/watch", `{"create_request":{"key":"`+base64Of("k")+`"}}`, nil)
	defer answer.Body.Close()
	lines := bufio.NewReader(answer.Body)
	for _, revision := range []string{"1", "2"} {
		if line, err := lines.ReadString('\n'); err != nil || !strings.Contains(line, `"revision":"`+revision) {
			t.Fatalf("%q, %v", line, err)
		}
	}
}

func TestGateway_ErrorsHaveOldAndNewFields(t *testing.T) {
	n := startPrimary(t, "a")
	n.engine.onRange = func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
		return nil, rpctypes.ErrGRPCInvalidAuthToken
	}
	n.engine.onWatch = func(pb.Watch_WatchServer) error { return rpctypes.ErrGRPCInvalidAuthToken }
	for path, want := range map[string]string{
		"/v3/kv/range": `{"code":16,"error":"etcdserver: invalid auth token","message":"etcdserver: invalid auth token"}`,
		"/v3/watch":    `{"error":{"code":16,"grpc_code":16,"http_code":401,"message":"etcdserver: invalid auth token"}}`,
	} {
		answer := post(t, n, path, `{}`, nil)
		body, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil || answer.StatusCode != http.StatusUnauthorized || strings.TrimSpace(string(body)) != want {
			t.Errorf("%s: %s %s, %v", path, answer.Status, body, err)
		}
	}
}

func TestGateway_RejectsBrowsers(t *testing.T) {
	n := startPrimary(t, "a")
	n.engine.onRange = func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
		t.Error("answered")
		return nil, rpctypes.ErrGRPCNoLeader
	}
	for _, header := range []http.Header{
		{"Sec-Fetch-Site": {"cross-site"}}, {"Origin": {"http://example.com"}},
		{"Origin": {"http://example.com:2379"}, "Host": {"example.com:2379"}}, // DNS rebinding
	} {
		answer := post(t, n, "/v3/kv/range", `{}`, header)
		answer.Body.Close()
		if answer.StatusCode != http.StatusForbidden {
			t.Errorf("%v: %s", header, answer.Status)
		}
	}
}

func TestGateway_AcceptsAnyHost(t *testing.T) {
	n := startPrimary(t, "a")
	n.engine.onRange = func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
		return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 5}}, nil
	}
	answer := post(t, n, "/v3/kv/range", `{}`, http.Header{"Host": {"pi.lan:2379"}})
	answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		t.Error(answer.Status)
	}
}

func TestGateway_ServesV3Beta(t *testing.T) {
	n := startPrimary(t, "a")
	var key []byte
	n.engine.onRange = func(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
		key = r.Key
		return &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 5}}, nil
	}
	answer := post(t, n, "/v3beta/kv/range", `{"key":"`+base64Of("/v3beta/")+`"}`, nil)
	answer.Body.Close()
	if answer.StatusCode != http.StatusOK || string(key) != "/v3beta/" {
		t.Errorf("%s, key %q", answer.Status, key)
	}
}

func TestGateway_LimitsRequestSize(t *testing.T) {
	n := startPrimary(t, "a")
	answer := post(t, n, "/v3/kv/put", `{"value":"`+strings.Repeat("A", 2*engine.DefaultMaxRequestBytes)+`"}`, nil)
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusRequestEntityTooLarge {
		t.Error(answer.Status)
	}
}

func TestGateway_TooManyOperationsIsABadRequest(t *testing.T) {
	n := startPrimary(t, "a")
	emptyCompares := func(n int) string { return `{"compare":[` + strings.Repeat("{},", n-1) + `{}]}` }
	deep := strings.Repeat(`{"success":[{"request_txn":`, wire.MaxTxnDepth) + "{}" + strings.Repeat("}]}",
		wire.MaxTxnDepth)
	for name, body := range map[string]string{
		"3 MB": emptyCompares(1_000_000), "just too many": emptyCompares(wire.MaxTxnParts + 1), "too deep": deep,
	} {
		answer := post(t, n, "/v3/kv/txn", body, nil)
		text, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil || answer.StatusCode != http.StatusBadRequest ||
			!strings.Contains(string(text), "too many operations") {
			t.Errorf("%s: %s %s, %v", name, answer.Status, text, err)
		}
	}
}

func TestGateway_RefusesRoundedRevisions(t *testing.T) {
	primary, _ := startPair(t)
	for path, body := range map[string]string{
		"/v3/watch":        `{"create_request": {"key": "YQ==", "start_revision": 1.7994269108978e+15}}`,
		"/v3beta/kv/range": `{"key": "YQ==", "revision": 1.7994269108978e+15}`,
	} {
		answer := post(t, primary, path, body, http.Header{})
		text, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil || answer.StatusCode != http.StatusBadRequest || !strings.Contains(string(text), "floating-point") {
			t.Errorf("%s: %s %s, %v; want status 400 and the reason", path, answer.Status, text, err)
		}
	}
}
