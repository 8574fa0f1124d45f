package oracle

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

// jsonClient calls a system's JSON gateway, at the port of its gRPC connection.
type jsonClient struct {
	http.Client
	system *system
}

func newJSONClient(s *system) *jsonClient {
	network, address := "tcp", strings.TrimPrefix(s.conn.Target(), "passthrough:///")
	if path, ok := strings.CutPrefix(address, "unix://"); ok {
		network, address = "unix", path
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	return &jsonClient{http.Client{Transport: &http.Transport{DialContext: dial}}, s}
}

// post returns the status and the normalized response, of which only the given number of lines is
// read.
func (c *jsonClient) post(t *testing.T, path, body string, lines int) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+c.system.name+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	answer, err := c.Do(r)
	if err != nil {
		t.Fatalf("%s: %s: %v", c.system.name, path, err)
	}
	defer answer.Body.Close()
	all := answer.Status
	d := json.NewDecoder(answer.Body)
	for range lines {
		var message map[string]any
		if err := d.Decode(&message); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("%s: %s: %v", c.system.name, path, err)
		}
		normalJSON(message)
		var line bytes.Buffer
		if err := json.NewEncoder(&line).Encode(message); err != nil {
			t.Fatal(err)
		}
		all += "\n" + strings.TrimSpace(line.String())
	}
	return all
}

// normalJSON removes what identifies the cluster, and the error fields of etcd before 3.6.
func normalJSON(v any) {
	m, ok := v.(map[string]any)
	if !ok {
		return
	}
	for _, key := range []string{"cluster_id", "member_id", "raft_term", "details"} {
		delete(m, key)
	}
	if _, old := m["error"].(string); old {
		delete(m, "error")
	}
	for _, inner := range m {
		normalJSON(inner)
	}
}

// The test sends the same JSON requests to both systems. The lock and election services are also
// available over plain gRPC, with the same code behind them.
func TestGateway_LocksAndElectionsMatchEtcd(t *testing.T) {
	p, err := etcdPair(func() (*system, error) {
		farm, err := farms["native"]()
		if err != nil {
			return nil, err
		}
		return newEngine(farm, "native", true) // at the revision of an empty etcd
	})()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.close(); err != nil {
			t.Error(err)
		}
	})
	both := [2]*jsonClient{newJSONClient(p.ref), newJSONClient(p.own)}
	b64 := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	same := func(path, body string, lines int) {
		t.Helper()
		if want, got := both[0].post(t, path, body, lines), both[1].post(t, path, body, lines); got != want {
			t.Errorf("%s %s:\n%s\netcd says:\n%s", path, body, got, want)
		}
	}
	same("/v3/kv/put", `{"key":"`+b64("a")+`","value":"`+b64("1")+`"}`, 1)
	same("/v3/kv/put", `{"key":"`+b64("a")+`","value":"`+b64("2")+`","prev_kv":true}`, 1)
	same("/v3/kv/range", `{"key":"`+b64("a")+`","range_end":"`+b64("b")+`"}`, 1)
	same("/v3/kv/txn", `{"compare":[{"key":"`+
		b64("a")+`","target":"MOD","mod_revision":"3"}],"success":[{"request_delete_range":{"key":"`+b64("a")+`"}}]}`, 1)
	same("/v3/kv/range", `{}`, 1)
	same("/v3/kv/range", `{"key":"a-b"}`, 1)
	same("/v3/kv/range", `{"key":`, 1)
	same("/v3/kv/range", `{"key":"`+b64("a")+`","revision":"99"}`, 1)
	same("/v3/nothing", `{}`, 1)
	same("/v3/watch", `{"create_request":{"key":"`+b64("a")+`","start_revision":"1"}}`, 2)
	for _, id := range []string{"7", "8"} {
		same("/v3/lease/grant", `{"ID":"`+id+`","TTL":"60"}`, 1)
	}
	same("/v3/lock/lock", `{"name":"`+b64("job")+`","lease":"7"}`, 1)
	same("/v3/lock/unlock", `{"key":"`+b64("job/7")+`"}`, 1)
	same("/v3/lock/lock", `{"name":"`+b64("job")+`","lease":"99"}`, 1)
	same("/v3/election/leader", `{"name":"`+b64("boss")+`"}`, 1)
	same("/v3/election/campaign", `{"name":"`+b64("boss")+`","value":"`+b64("me")+`","lease":"8"}`, 1)
	same("/v3/election/leader", `{"name":"`+b64("boss")+`"}`, 1)
	same("/v3/election/observe", `{"name":"`+b64("boss")+`"}`, 1)
	leader := `{"name":"` + b64("boss") + `","key":"` + b64("boss/8") + `","rev":"7","lease":"8"}`
	same("/v3/election/proclaim", `{"leader":`+leader+`,"value":"`+b64("still me")+`"}`, 1)
	same("/v3/election/resign", `{"leader":`+leader+`}`, 1)
	same("/v3/election/resign", `{}`, 1)
}
