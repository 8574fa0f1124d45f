package kubecheck

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/internal/config"
	"kineshim/testkit/k3stest"
)

func TestCheckClientAddress(t *testing.T) {
	const (
		enabled, disabled = `["server"]`, `["server","--disable","coredns,servicelb","--disable","metrics-server"]`
		kubeconfig        = k3stest.ServerDir + "/cred/admin.kubeconfig"
		vip               = `{"ip": "192.168.1.50"}`
		node              = `{"metadata": {"name": %q, "annotations": {"k3s.io/node-args": %q}}}`
		service           = `{"spec": {"loadBalancerClass": %q, "ipFamilies": ["IPv4"]},
			"status": {"loadBalancer": {"ingress": [%s]}}}`
	)
	for name, tc := range map[string]struct {
		class, ingress, node2Args string
		want                      []string
	}{
		"without the recipe": {"", "", enabled, nil},
		"another controller": {"metallb", "", enabled, nil},
		"as in the manual":   {"manual", vip, disabled, []string{"ok has the virtual address"}},
		"not yet emptied":    {"manual", vip, enabled, []string{"warn enabled on node2, // disable ServiceLB"}},
		"emptied earlier":    {"manual", "", disabled, []string{"warn lacks the virtual address // " + vip}},
		"an old address":     {"manual", `{"ip": "10.0.0.5"}`, disabled, []string{"warn lacks // " + vip}},
		"unknown arguments":  {"manual", vip, "", []string{"warn can't check"}},
	} {
		t.Run(name, func(t *testing.T) {
			api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				switch {
				case r.URL.Path == "/api/v1/nodes":
					fmt.Fprintf(w, `{"items": [`+node+","+node+`]}`, "node1", disabled, "node2", tc.node2Args)
				case r.URL.Path == "/api/v1/namespaces/kube-system/services/traefik-vip" && tc.class != "":
					fmt.Fprintf(w, service, tc.class, tc.ingress)
				default:
					http.NotFound(w, r)
				}
			}))
			defer api.Close()

			s := Server{Root: t.TempDir()}
			s.Config.VIPs = []config.VIP{{Address: "fd00::50"}, {Address: "192.168.1.50/24"}}
			k3stest.WriteFiles(t, s.Root, map[string]string{kubeconfig: fmt.Sprintf(
				"current-context: c\ncontexts: [{name: c, context: {cluster: c}}]\n"+
					"clusters: [{name: c, cluster: {server: %q}}]\n", api.URL)})

			doctortest.Expect(t, s.CheckClientAddress(t.Context()), tc.want...)
		})
	}
}
