package main

import (
	"bytes"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/healthtest"
	"kineshim/status/overview"
	"kineshim/status/statuspage"
)

func clusterWith(id string, serving, armed bool) statuspage.Cluster {
	c := statuspage.Cluster{ID: id}
	c.Show(healthtest.Datastore(serving, armed), overview.Facts{})
	return c
}

func TestStatus_ShowsEachClusterAndWorstExitCode(t *testing.T) {
	view := statuspage.View{Clusters: []statuspage.Cluster{clusterWith("home", true, true)}}
	page := &statuspage.Page{View: func() statuspage.View { return view }}
	page.Access.PasswordFile = filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(page.Access.PasswordFile, []byte("correct horse\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(page.Handler(t.Context()))
	defer s.Close()
	_, port, err := net.SplitHostPort(strings.TrimPrefix(s.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	cfg := config.Witness{HTTPListen: "127.0.0.1:" + port, Page: config.Page{PasswordFile: page.Access.PasswordFile}}
	for _, c := range []struct {
		add  statuspage.Cluster
		code int
	}{
		{clusterWith("club", true, true), 0},
		{clusterWith("shop", true, false), exitNotArmed},
		{clusterWith("mill", false, false), exitNotServing},
	} {
		view.Clusters = append(view.Clusters, c.add)
		var out bytes.Buffer
		if code, err := status(t.Context(), cfg, statusOptions{wide: true}, &out); code != c.code || err != nil ||
			!strings.Contains(out.String(), "cluster "+c.add.ID+"\n"+c.add.Overview.Headline) {
			t.Errorf("%d, %v, want %d:\n%s", code, err, c.code, &out)
		}
	}
	cfg.HTTPListen = "LOCALHOST:" + port // a name that the page doesn't know
	wide := statusOptions{wide: true}
	if code, err := status(t.Context(), cfg, wide, &bytes.Buffer{}); code != exitNotServing || err != nil {
		t.Errorf("by name: %d, %v", code, err)
	}
	for want, listen := range map[string]string{"set http_listen": "", "is it running?": "127.0.0.1:1"} {
		if _, err := status(t.Context(), config.Witness{HTTPListen: listen}, wide, &bytes.Buffer{}); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", listen, err, want)
		}
	}
	refusing := httptest.NewServer(http.NotFoundHandler())
	defer refusing.Close()
	if code, err := status(t.Context(), config.Witness{HTTPListen: strings.TrimPrefix(refusing.URL, "http://")},
		statusOptions{wide: true}, &bytes.Buffer{}); code != 1 || err == nil {
		t.Errorf("%d, %v", code, err)
	}
}

func TestStatus_CheckFailsForEachProblem(t *testing.T) {
	var view statuspage.View
	page := &statuspage.Page{View: func() statuspage.View { return view }}
	s := httptest.NewServer(page.Handler(t.Context()))
	defer s.Close()
	cfg := config.Witness{HTTPListen: s.Listener.Addr().String()}
	if _, err := status(t.Context(), cfg, statusOptions{check: true}, &bytes.Buffer{}); err == nil {
		t.Error("a witness without a cluster passes")
	}
	for _, check := range healthcode.Checks {
		var c statuspage.Cluster
		c.Show(healthtest.Report(check), overview.Facts{})
		view.Clusters = []statuspage.Cluster{c}
		var out bytes.Buffer
		code, err := status(t.Context(), cfg, statusOptions{check: true, wide: true}, &out)
		if err != nil || (code == 0) != (check.Impact == health.Notice) {
			t.Errorf("%s: exit code %d, %v", check.Code, code, err)
		}
		for _, want := range []string{string(check.Code), healthtest.Detail, healthtest.Remedy} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("no %q in\n%s", want, &out)
			}
		}
	}
}

func TestPrintClusters_WideAddsDetails(t *testing.T) {
	var c statuspage.Cluster
	c.Show(healthtest.Datastore(true, true), overview.Facts{
		Members: []overview.Member{{Name: "a", Version: "0.8.0"}}, Record: overview.Record{Epoch: 4},
	})

	for _, wide := range []bool{false, true} {
		var out bytes.Buffer
		if err := printClusters([]statuspage.Cluster{c}, wide, &out); err != nil {
			t.Fatal(err)
		}
		for _, detail := range []string{"a: version 0.8.0", "epoch 4"} {
			if strings.Contains(out.String(), detail) != wide {
				t.Errorf("wide: %v, but showing %q is %v:\n%s", wide, detail, !wide, &out)
			}
		}
	}
}
