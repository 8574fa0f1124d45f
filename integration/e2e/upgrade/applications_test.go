package upgrade

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
)

func TestApplications_NewFormsNeedBothServers(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		if release.before("0.3.0") || !release.before("0.5.0-dev") {
			return // it has no cluster settings, or all forms
		}
		password := filepath.Join(t.TempDir(), "password")
		must(t, os.WriteFile(password, []byte("long password"), 0o644))
		section := func(host, databases string) string {
			return fmt.Sprintf("applications: {listen: ['%s:5439'], accept_plain_text: true, databases: [%s]}\n", host,
				strings.ReplaceAll(databases, "}", ", password_file: "+password+"}"))
		}
		r := createdBy(t, release, func(o *cluster.Options) {
			for _, node := range cluster.DataNodes {
				o.Extra[node] += section(o.Network.Address(node), "{name: a}")
			}
		})
		set := func(want string, lists ...string) {
			t.Helper()
			for _, databases := range lists {
				cmd := exec.CommandContext(t.Context(), r.now.Shimctl, "--socket", r.SocketPath(cluster.B), "config", "set",
					"--yes")
				cmd.Stdin = strings.NewReader(section("127.0.0.1", databases))
				if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
					t.Errorf("[%s]: %v, want %q in:\n%s", databases, err, want, out)
				}
			}
		}
		forms := []string{
			"", "{name: a-b}", "{name: a, user: a-b}", "{name: a}, {name: b, user: a}", "{name: a, extensions: [cube]}",
			"{name: a, connections: 66}",
		}
		accepted := r.Name(cluster.A) + ": up to date"
		r.change(t, cluster.B, r.now)
		r.waitArmed(t)
		set(accepted, "{name: a, connections: 65}")
		set("upgrade it first", forms...)
		r.change(t, cluster.A, r.now)
		r.waitArmed(t)
		set(accepted, forms...)
	})
}
