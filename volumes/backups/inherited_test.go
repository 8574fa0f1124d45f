package backups

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"k8s.io/client-go/rest"

	"kineshim/volumes"
	"kineshim/workloads/kube"
)

// inheriting has the claims data and other, of which only the first is in the Namespace with the annotation.
type inheriting struct {
	etcdserverpb.KVClient
	value      string
	unreadable bool
}

func (*inheriting) Range(_ context.Context, q *etcdserverpb.RangeRequest,
	_ ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	r := &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{}}
	if string(q.Key) == volumes.SettingKey {
		r.Kvs = []*mvccpb.KeyValue{{Key: q.Key, Value: []byte("2026-01-01T00:00:00Z")}}
	}
	return r, nil
}

func (*inheriting) Txn(context.Context, *etcdserverpb.TxnRequest,
	...grpc.CallOption) (*etcdserverpb.TxnResponse, error) {
	return &etcdserverpb.TxnResponse{Succeeded: true}, nil
}

func (c *inheriting) RoundTrip(r *http.Request) (*http.Response, error) {
	response, plural := httptest.NewRecorder(), path.Base(r.URL.Path)
	if c.unreadable && plural == "cronjobs" {
		response.WriteHeader(http.StatusInternalServerError)
	}
	fmt.Fprintf(response, `{"items": [%s]}`, map[string]string{
		"namespaces": fmt.Sprintf(`{"metadata": {"name": "shop", "annotations": {"kineshim/recover": %q}}}`, c.value),
		volumes.Claims.Plural: `{"metadata": {"namespace": "shop", "name": "data", "uid": "1"}},
			{"metadata": {"namespace": "wiki", "name": "other", "uid": "2"}}`,
	}[plural])
	return response.Result(), nil
}

func TestObserve_ReadErrorKeepsTheIntervalButPermitsNoRecovery(t *testing.T) {
	c := &inheriting{value: "30m"}
	client, err := kube.New(&rest.Config{Host: "http://kubernetes.invalid", Transport: c})
	check(t, err)
	s := Server{KV: c, Kube: client, Host: volumes.Host{StateDir: t.TempDir()},
		Settings: func(context.Context) (Settings, error) { return Settings{}, nil }}

	run := func(when string, loss, interval, otherInterval time.Duration) {
		t.Helper()
		st, err := s.Observe(t.Context())
		check(t, err)
		check(t, s.rememberLosses(st, err))

		got := []time.Duration{st.Volumes[0].AcceptedLoss(), st.Volumes[0].Interval(), st.Volumes[1].Interval()}
		if want := []time.Duration{loss, interval, otherInterval}; fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: the loss and both intervals are %v; want %v", when, got, want)
		}
	}

	run("at first", 30*time.Minute, 10*time.Minute, time.Hour)
	c.unreadable = true
	run("with an error", 0, 10*time.Minute, time.Hour)
	run("while that lasts", 0, 10*time.Minute, time.Hour)

	check(t, os.WriteFile(s.inheritedPath(), []byte("{"), 0o600))
	run("with a damaged file too", 0, 5*time.Minute, 5*time.Minute)

	c.value, c.unreadable = "off", false
	run("after opting out", 0, time.Hour, time.Hour)
	c.unreadable = true
	run("with a later error", 0, time.Hour, time.Hour)
}
