package clientcerts

import (
	"os/exec"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// What is printed is pasted into a shell, and into k3s's configuration.
func TestK3sOptions_QuotePaths(t *testing.T) {
	const url = "https://127.0.0.1:2379"
	for _, dir := range []string{"/var/lib/kineshim", "/srv/my data", "/srv/it's #1: $HOME"} {
		d := In(dir)
		out, err := exec.Command("sh", "-c", `k3s() { printf '%s\n' "$@"; }; `+d.K3sCommand(url)).CombinedOutput()
		if want := "server\n--datastore-endpoint=" + url + "\n--datastore-cafile=" + d.CA() +
			"\n--datastore-certfile=" + d.Cert() +
			"\n--datastore-keyfile=" + d.Key() + "\n"; err != nil || string(out) != want {
			t.Errorf("%v: a shell reads\n%s", err, out)
		}
		got := map[string]string{}
		if err := yaml.Unmarshal([]byte(strings.Join(d.K3sYAML(url), "\n")), &got); err != nil ||
			got["datastore-keyfile"] != d.Key() || got["datastore-endpoint"] != url {
			t.Errorf("%v: k3s reads %q", err, got)
		}
	}
}
