package addons

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"kineshim/workloads/kube"
)

// serveTraefik returns a client of an API server with k3s's chart, whose policy is retry, and this
// HelmChartConfig. Patches are merged into it.
func serveTraefik(t *testing.T, config *helmObject) *kube.Client {
	chart := &helmObject{Metadata: fromManifest("traefik")}
	chart.Spec.FailurePolicy = "retry"

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		var err error
		switch {
		case r.Method == http.MethodPatch:
			err = json.NewDecoder(r.Body).Decode(config)
		case strings.HasSuffix(r.URL.Path, "/helmcharts/traefik"):
			err = json.NewEncoder(w).Encode(chart)
		case strings.HasSuffix(r.URL.Path, "/helmchartconfigs/traefik"):
			err = json.NewEncoder(w).Encode(config)
		default:
			http.NotFound(w, r)
		}
		if err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)

	c, err := kube.New(&rest.Config{Host: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFailurePolicy_OnlyOursFollowsTheChart(t *testing.T) {
	const fields = `[{"manager": "kineshim", "fieldsV1": {"f:spec": {"f:valuesContent": {}}}},
		{"manager": %q, "fieldsV1": {"f:spec": {".": {}, "f:failurePolicy": {}}}}]`
	for name, tc := range map[string]struct {
		policy, manager, manifest string
		remedy, after             string
	}{
		"ours":            {policy: "reinstall", manager: "kineshim", remedy: "workloads enable", after: "retry"},
		"ours, current":   {policy: "retry", manager: "kineshim", after: "retry"},
		"the operator's":  {policy: "reinstall", manager: "kubectl-edit", remedy: "kubectl", after: "reinstall"},
		"a harmless one":  {policy: "abort", manager: "kubectl-edit", after: "abort"},
		"from a manifest": {policy: "reinstall", manager: "kineshim", manifest: "my", remedy: `"my"`, after: "reinstall"},
	} {
		t.Run(name, func(t *testing.T) {
			config := &helmObject{Metadata: fromManifest(tc.manifest)}
			config.Spec.FailurePolicy = tc.policy
			config.Spec.ValuesContent = "deployment: {replicas: 1}" // which leaves no values to add
			if err := json.Unmarshal(fmt.Appendf(nil, fields, tc.manager), &config.Metadata.ManagedFields); err != nil {
				t.Fatal(err)
			}
			c := serveTraefik(t, config)
			remedy := func() string {
				problem, err := CheckFailurePolicy(t.Context(), c)
				if err != nil {
					t.Fatal(err)
				}
				if problem == nil {
					return ""
				}
				return problem.Remedy
			}

			expect(t, "the remedy", remedy(), tc.remedy)
			note, err := spreadTraefik(t.Context(), c)
			if err != nil || config.Spec.FailurePolicy != tc.after {
				t.Errorf("spreadTraefik() = %v, and left the policy %s; want %s", err, config.Spec.FailurePolicy, tc.after)
			}
			if left := remedy(); (left != "") != (tc.after == "reinstall") || !strings.Contains(note, left) {
				t.Errorf("afterwards, the remedy is %q, and the note %q", left, note)
			}
		})
	}
}
