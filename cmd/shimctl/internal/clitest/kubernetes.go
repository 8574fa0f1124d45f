package clitest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

const kubeconfigFormat = `current-context: test
contexts: [{name: test, context: {cluster: test}}]
clusters: [{name: test, cluster: {server: %q}}]
`

// ServeKubernetes starts an API server that has these objects, by URL path, and fails the test on
// any write. It creates k3s's kubeconfig below root, and returns that file's path.
func ServeKubernetes(t *testing.T, root string, objects map[string]any) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("Kubernetes got %s %s, want only reads", r.Method, r.URL.Path)
		}

		object, found := objects[r.URL.Path]
		if !found {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(object) // the client reports an incomplete response
	}))
	t.Cleanup(server.Close)

	path := filepath.Join(root, "var/lib/rancher/k3s/server/cred/admin.kubeconfig")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, fmt.Appendf(nil, kubeconfigFormat, server.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
