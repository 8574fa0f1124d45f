package restartcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/restarts"
)

func TestWindow_AsTypedInAShell(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)

	keys := new(clitest.FakeDatastore)
	socket := clitest.Serve(t, &clitest.FakeNode{OnStatus: clitest.Always(clitest.Current())}, keys.Register)

	const berlin = "Sunday 03:00-05:00 Europe/Berlin"
	for _, c := range []struct {
		typed, stored, stdout, stderr string
		code                          int
	}{
		{typed: "sunday 03:00 - 05:00 europe/berlin", stored: berlin, stdout: "lasts 2 h."},
		{typed: "daily 03:00 – 05:00 UTC", stored: berlin, stderr: "type a hyphen", code: exitcode.Usage},
		{typed: "daily 03:00 -05:00 UTC", stored: berlin, stderr: "03:00-05:00", code: exitcode.Usage},
		{typed: "daily 11:00-1:00 utc", stored: "daily 11:00-01:00 UTC", stderr: "lasts 14 h"},
		{typed: "daily 3:00–4:30 est", stored: "daily 03:00-04:30 EST", stdout: "1 h 30 min", stderr: "UTC-05:00"},
		{typed: "", stored: "daily 03:00-04:30 EST", stderr: "daylight"},
		{typed: "Off", stdout: "No update window"},
	} {
		got := clitest.ShimctlWith(NewWindow).Invoke(t, []string{socket}, "", strings.Fields("window "+c.typed)...)
		got.Expect(t, c.code, c.stdout)

		stored := keys.Keys()[restarts.WindowKey]
		warnsAsExpected := strings.Contains(got.Stderr, c.stderr) && (got.Stderr == "") == (c.stderr == "")
		if stored != c.stored || !warnsAsExpected {
			t.Errorf("%q stored %q, with the warning %q; want %q and %q",
				c.typed, stored, got.Stderr, c.stored, c.stderr)
		}
	}
}
