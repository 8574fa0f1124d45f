// Package testserver replaces k8s.io/apiserver/pkg/storage/etcd3/testserver: each store is a
// kineshim endpoint, on a fresh database, that an engineserver starts. CONTROL names its control
// address.
package testserver

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest"
	"google.golang.org/grpc"
)

// startTimeout is how long a fresh store may take, on a machine that runs other tests as well.
const startTimeout = time.Minute

// T is the part of a test that this package needs.
type T interface {
	zaptest.TestingT
	Cleanup(func())
	Fatal(args ...any)
	Helper()
}

// start starts a fresh store, which stops with the test, and returns its client. Of cfg, which may
// be nil, it uses only WatchProgressNotifyInterval.
func start(t T, cfg *embed.Config) *kubernetes.Client {
	t.Helper()
	form := url.Values{}
	if cfg != nil && cfg.WatchProgressNotifyInterval > 0 {
		form.Set("progress", cfg.WatchProgressNotifyInterval.String())
	}
	var store struct{ ID, Address string }
	if err := json.Unmarshal(post(t, "new", form), &store); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { post(t, "close", url.Values{"id": {store.ID}}) })
	client, err := kubernetes.New(clientv3.Config{
		Endpoints:   []string{"http://" + store.Address},
		DialTimeout: 10 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithBlock()},
		Logger:      zaptest.NewLogger(t, zaptest.Level(zapcore.ErrorLevel)).Named("etcd-client"),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() }) // most tests have closed it already
	return client
}

// post sends a request to the engineserver.
func post(t T, what string, form url.Values) []byte {
	t.Helper()
	client := http.Client{Timeout: startTimeout}
	response, err := client.PostForm(fmt.Sprintf("http://%s/%s", os.Getenv("CONTROL"), what), form)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	if response.StatusCode != http.StatusOK {
		t.Fatal(what, response.Status, string(body))
	}
	return body
}
