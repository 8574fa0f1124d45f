package addons

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"kineshim/workloads/kube"
)

func TestSpreadTraefik_KeepsTheChartsFailurePolicy(t *testing.T) {
	const chart = `{"spec": {%s}, "metadata": {"annotations": {"objectset.rio.cattle.io/owner-name": "traefik",
		"objectset.rio.cattle.io/owner-gvk": "k3s.cattle.io/v1, Kind=Addon"}}}`
	for _, policy := range []string{`"failurePolicy":"retry"`, `"failurePolicy":"reinstall"`, ""} {
		var created strings.Builder
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			switch {
			case r.Method == http.MethodPost:
				if _, err := io.Copy(&created, r.Body); err != nil {
					t.Error(err)
				}
			case strings.HasSuffix(r.URL.Path, "/helmcharts/traefik"):
				fmt.Fprintf(w, chart, policy)
			default:
				http.NotFound(w, r)
			}
		}))
		c, err := kube.New(&rest.Config{Host: server.URL})
		if err == nil {
			_, err = spreadTraefik(t.Context(), c)
		}
		server.Close()
		want := `"spec":{` + strings.TrimPrefix(policy+`,"valuesContent"`, ",")
		if err != nil || !strings.Contains(created.String(), want) {
			t.Errorf("got %s, %v; want %s", &created, err, want)
		}
	}
}
