package sharedport

import (
	"os/exec"
	"testing"

	"kineshim/testkit/testenv"
)

// curl's HTTP/2 is stricter than Go's. The result depends on the version of Go, so this runs in the
// release check, with the version that we ship.
func TestServer_AnswersCurlOverHTTP2(t *testing.T) {
	testenv.Long(t, "release-check")
	curl := exec.CommandContext(t.Context(), testenv.Program(t, "curl"),
		"-sS", "--noproxy", "*", "--max-time", "30", "--http2-prior-knowledge", "http://"+serve(t, nil, nil)+"/x")

	const want = "HTTP/2.0 nobody /x"
	if got, err := curl.CombinedOutput(); err != nil || string(got) != want {
		t.Errorf("curl printed %q, %v; want %q", got, err, want)
	}
}
