package upgrade

import (
	"os"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
)

// The release runs with files that lack accept_plain_text. This version refuses them, and the step
// in the changelog costs no outage.
func TestUpgrade_OfFilesWithoutPlainTextKey(t *testing.T) {
	long(t)
	const key = "accept_plain_text: true\n"
	r := createdBy(t, releaseNamed("0.7.0"))
	for _, node := range cluster.DataNodes {
		path := r.Dir() + "/" + node + ".yaml"
		text, err := os.ReadFile(path)
		must(t, err)
		must(t, os.WriteFile(path, []byte(strings.Replace(string(text), key, "", 1)), 0o644))

		_, err = output(t.Context(), r.old.Kineshim, "--config", path, "--check")
		must(t, err)
		if out, err := output(t.Context(), r.now.Kineshim, "--config", path, "--check"); err == nil ||
			!strings.Contains(out, key) {
			t.Fatalf("--check = %q, %v; want a refusal with %q", out, err, key)
		}
	}

	l := r.startLoad(t)
	l.roll(t, r.now)
	l.roll(t, r.old)
	l.finish(t)
}
