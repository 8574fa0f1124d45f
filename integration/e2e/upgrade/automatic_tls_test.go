package upgrade

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

func TestAutomaticTLS_NeedsBothServersAndRollsBack(t *testing.T) {
	long(t)
	r := createdBy(t, releaseNamed("0.7.0"), func(o *cluster.Options) {
		for _, node := range cluster.DataNodes {
			o.Extra[node] += fmt.Sprintf("applications: {listen: ['%s:5439'], accept_plain_text: true}\n",
				o.Network.Address(node))
		}
	})
	shimctl := func(input, line, want string) string {
		t.Helper()
		args := append([]string{"--socket", r.SocketPath(cluster.A)}, strings.Fields(line)...)
		cmd := exec.CommandContext(t.Context(), r.now.Shimctl, args...)
		cmd.Stdin = strings.NewReader(input)
		out, err := cmd.CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Fatalf("%s: %v, want %q in:\n%s", line, err, want, out)
		}
		return string(out)
	}
	connects := func(flags string, wantTLS bool) {
		t.Helper()
		uri := regexp.MustCompile(`postgresql://\S+`).FindString(shimctl("", "database create shop"+flags, "uri"))
		testenv.Eventually(t, "psql connects", func() error {
			out, err := exec.CommandContext(t.Context(), "psql", "-Xw", uri, "-c", `\conninfo`).CombinedOutput()
			if err != nil || strings.Contains(string(out), "TLSv1") != wantTLS {
				return fmt.Errorf("%s: %v, want TLS: %t in:\n%s", uri, err, wantTLS, out)
			}
			return nil
		})
	}
	restart := func(node string, with cluster.Binaries) {
		r.change(t, node, with)
		r.waitArmed(t)
	}
	const withoutKey = "applications: {listen: ['127.0.0.1:5439']}"

	restart(cluster.A, r.now)
	shimctl(withoutKey, "config set --yes", "--accept-plain-text")

	restart(cluster.B, r.now)
	shimctl(withoutKey, "config set --yes", r.Name(cluster.B)+": up to date")
	connects("", true)

	connects(" --accept-plain-text", false) // the changelog's step before a rollback
	restart(cluster.A, r.old)
	restart(cluster.B, r.old)
	connects("", false)
}
