package kubecheck

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/testkit/k3stest"
)

func TestCheckAddons(t *testing.T) {
	s := Server{Root: t.TempDir()}
	doctortest.Expect(t, s.CheckAddons(t.Context()))

	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/traefik") {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"spec": {"replicas": 1}}`)
	}))
	defer api.Close()
	path := filepath.Join(s.Root, k3stest.ServerDir, "cred/admin.kubeconfig")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	doctortest.WriteFile(t, path, fmt.Sprintf("current-context: c\ncontexts: [{name: c, context: {cluster: c}}]\n"+
		"clusters: [{name: c, cluster: {server: %q}}]\n", api.URL))
	doctortest.Expect(t, s.CheckAddons(t.Context()),
		"warn CoreDNS has fewer than two replicas // shimctl workloads enable")
	api.Close()
	doctortest.Expect(t, s.CheckAddons(t.Context()), "warn can't check CoreDNS and Traefik // systemctl status k3s")
	doctortest.WriteFile(t, path, "")
	doctortest.Expect(t, s.CheckAddons(t.Context()), "warn names no server")
}
