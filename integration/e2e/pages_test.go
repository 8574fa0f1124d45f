package e2e

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
)

// page is the response to a probe: the status and the body, or an error.
func page(conf *tls.Config, url string) string {
	c := http.Client{Transport: &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}, Timeout: 10 * time.Second}
	r, err := c.Get(url)
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err.Error()
	}
	return r.Status + " " + string(body)
}

// checkPages requests etcd's HTTP pages as kubeadm's preflight and probes do, with a valid
// certificate and without one.
func checkPages(t *testing.T, ca *authority, known *tls.Config, url func(string) string) {
	t.Helper()
	for _, node := range cluster.DataNodes {
		for path, want := range map[string]string{
			"/version": `200 OK {"etcdserver":"3.`, "/health": `200 OK {"health":"true"`,
			"/metrics": "etcd_server_has_leader 1", "/nothing": "404 Not Found",
		} {
			if got := page(known, url(node)+path); !strings.Contains(got, want) {
				t.Errorf("%s at %s: %.200s", path, node, got)
			}
		}
		if got := page(ca.trusting(), url(node)+"/version"); !strings.Contains(got, "certificate required") {
			t.Errorf("without a certificate at %s: %.200s", node, got)
		}
		if got := page(nil, strings.Replace(url(node), "https://", "http://", 1)+"/version"); !strings.Contains(got,
			"use https://") {
			t.Errorf("plain text at %s: %.200s", node, got)
		}
	}
}
