package nodemetrics

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v4"

	"kineshim/deploy"
	"kineshim/status/monitor/promstack"
	"kineshim/testkit/testenv"
)

type stackObject struct {
	Metadata struct{ Labels map[string]string }
	Spec     map[string]any
	Data     map[string]string
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The release's name would be a number without quotes.
const release = "1e3"

func stackObjects(t *testing.T, targets ...promstack.Target) (scrape, rules, dashboard stackObject) {
	d := yaml.NewDecoder(strings.NewReader(promstack.Manifest(release, targets)))
	for _, o := range []*stackObject{&scrape, &rules, &dashboard} {
		check(t, d.Decode(o))
	}
	return scrape, rules, dashboard
}

func TestManifest_HasTheFilesAndTheChartsLabels(t *testing.T) {
	scrape, rules, dashboard := stackObjects(t, promstack.Target{Address: "[fd00::1]:8008", Witness: true})
	var alerts map[string]any
	check(t, yaml.Unmarshal(deploy.Alerts, &alerts))

	static := map[string]any{"targets": []any{"[fd00::1]:8008"}, "labels": map[string]any{"job": "raftwitness"}}
	want := []any{release, []any{static}, release, alerts, "1", string(deploy.Dashboard)}
	got := []any{
		scrape.Metadata.Labels["release"], scrape.Spec["staticConfigs"], rules.Metadata.Labels["release"], rules.Spec,
		dashboard.Metadata.Labels["grafana_dashboard"], dashboard.Data["kineshim.json"],
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}

	for name, valid := range map[string]bool{"kube-prometheus-stack": true, "": false, "a\nb": false, "Stack": false} {
		if err := promstack.CheckRelease(name); (err == nil) != valid {
			t.Errorf("CheckRelease(%q) = %v; want valid: %v", name, err, valid)
		}
	}
}

// startPrometheus returns its address. Debian's package would start a service, so it comes from conda-forge.
func startPrometheus(t *testing.T, scrape, rules stackObject) string {
	dir := t.TempDir()
	program, err := exec.LookPath("prometheus")
	if err != nil {
		install := exec.Command(testenv.Program(t, "micromamba"), "create", "-y", "-p", dir+"/env", "-c", "conda-forge",
			"prometheus")
		if out, err := install.CombinedOutput(); err != nil {
			t.Fatalf("install Prometheus: %v\n%s", err, out)
		}
		program = dir + "/env/bin/prometheus"
	}

	for name, content := range map[string]any{"rules.yaml": rules.Spec, "prometheus.yaml": map[string]any{
		"global":     map[string]string{"scrape_interval": "1s", "evaluation_interval": "1s"},
		"rule_files": []string{"rules.yaml"},
		"scrape_configs": []any{
			map[string]any{"job_name": "scrapeConfig/monitoring/kineshim", "static_configs": scrape.Spec["staticConfigs"]},
		},
	}} {
		text, err := yaml.Marshal(content)
		check(t, err)
		check(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}

	address := testenv.Address(t)
	cmd := exec.CommandContext(t.Context(), program, "--config.file=prometheus.yaml", "--web.listen-address="+address,
		"--log.level=warn")
	cmd.Dir, cmd.Stderr = dir, t.Output()
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	return address
}

// ask returns an error unless Prometheus' response has the text.
func ask(address, path, want string) (string, error) {
	response, err := http.Get("http://" + address + "/api/v1/" + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && !strings.Contains(string(body), want) {
		err = fmt.Errorf("%s: no %s in %s", path, want, body)
	}
	return string(body), err
}

func TestManifest_WorksInPrometheus(t *testing.T) {
	testenv.Long(t, "release-check")
	s := full()
	s.LostWrites = true
	server := httptest.NewServer(exercised(s).Handler())
	defer server.Close()
	scrape, rules, dashboard := stackObjects(t, promstack.Target{Address: server.Listener.Addr().String()})
	address := startPrometheus(t, scrape, rules)
	query := func(expr string) string { return "query?query=" + url.QueryEscape(expr) }

	testenv.Eventually(t, "an alert fires for our job, and all rules are evaluated", func() error {
		if _, err := ask(address, query(`ALERTS{job="kineshim"}`), "KineshimLostWrites"); err != nil {
			return err
		}
		body, err := ask(address, "rules", `"health":"ok"`)
		if bad := regexp.MustCompile(`"health":"(err|unknown)"|error expanding template`).FindString(body); bad != "" {
			return fmt.Errorf("a rule has %s", bad)
		}
		return err
	})

	var board struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	check(t, json.Unmarshal([]byte(dashboard.Data["kineshim.json"]), &board))
	grafana := strings.NewReplacer("$__rate_interval", "5m", "$cluster", ".*")
	listsSomething := regexp.MustCompile(`kineshim_(application|claim|database|metrics)_`)
	for _, p := range board.Panels {
		for _, q := range p.Targets {
			want := `"status":"success"`
			if listsSomething.MatchString(q.Expr) {
				want = `"value"`
			}
			if _, err := ask(address, query(grafana.Replace(q.Expr)), want); err != nil {
				t.Error(err)
			}
		}
	}
}
