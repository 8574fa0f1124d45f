package service

import "testing"

func TestShellQuote(t *testing.T) {
	for path, want := range map[string]string{
		"/var/lib/kineshim/pgdata": "/var/lib/kineshim/pgdata", "/srv/my data": "'/srv/my data'",
		"/it's": `'/it'\''s'`, "": "''",
	} {
		if got := ShellQuote(path); got != want {
			t.Errorf("%q becomes %s, want %s", path, got, want)
		}
	}
}
