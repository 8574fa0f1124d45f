package configcmd

import (
	"bytes"
	"strings"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
)

func TestConfig_RemovalNeedsConsent(t *testing.T) {
	const gitea, shop = "the database gitea", "the database shop"
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("VISUAL", "echo 'applications: {}' >")

	for _, tc := range []struct {
		// answer is typed on a terminal; "": there is none.
		line, answer string
		code         int
		changes      bool
	}{
		{line: "set", code: exitcode.Unsafe},
		{line: "edit", code: exitcode.Unsafe},
		{line: "set --yes", changes: true},
		{line: "edit --yes", changes: true},
		{line: "set --dry-run"},
		{line: "edit --dry-run --yes"},
		{line: "edit", answer: "remove", changes: true},
		{line: "edit", answer: "no", code: exitcode.Failed},
	} {
		t.Run(tc.line+" "+tc.answer, func(t *testing.T) {
			stored := storedSettings{yaml: "alarms: {}\n", removes: []string{gitea, shop}, changed: make(chan string, 1)}
			args := strings.Fields("config " + tc.line)

			var got Result
			if tc.answer == "" {
				got = shimctl.Invoke(t, stored.serve(t), "applications: {}", args...)
			} else {
				terminal := OpenTerminal(t)
				terminal.Enter(t, tc.answer)
				var stdout, stderr bytes.Buffer
				got.Code = shimctl.Run(t.Context(), WithSockets(stored.serve(t), args), terminal.TTY, &stdout, &stderr)
				got.Stdout, got.Stderr = stdout.String(), stderr.String()
			}

			got.Expect(t, tc.code, gitea, shop)
			if changed := len(stored.changed) > 0; changed != tc.changes {
				t.Errorf("the settings have changed: %t; want %t", changed, tc.changes)
			}
		})
	}
}
