package pgexec

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/postgres"
	"kineshim/postgres/osuser"
)

// Without the unit, PostgreSQL's programs can read the keys. The log must report that.
func TestConfinement_WarnsWhenUnavailable(t *testing.T) {
	if on, err := unix.PrctlRetInt(unix.PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0); err != nil || on == 1 {
		t.Skip("this process has no_new_privs")
	}
	for name, c := range map[string]struct {
		usr  osuser.User
		want int
	}{
		"as kineshim's user": {osuser.User{}, 1}, "as another user": {
			osuser.User{Credential: &syscall.Credential{Uid: 1}}, 0,
		},
	} {
		var log strings.Builder
		s := &Runner{log: slog.New(slog.NewTextHandler(&log, nil))}
		confinement := newConfinement(postgres.Config{Private: t.TempDir()}, c.usr)
		for range 2 {
			if s.confine(confinement) {
				t.Fatalf("%s: it is confined", name)
			}
		}
		if n := strings.Count(log.String(), "can't keep PostgreSQL from reading the cluster's keys"); n != c.want {
			t.Errorf("%s: %d warnings, want %d: %s", name, n, c.want, log.String())
		}
	}
}

func TestConfinement_Needed(t *testing.T) {
	private := t.TempDir()
	in := func(name string) string { return filepath.Join(private, name) }
	for _, dir := range []string{"pgdata.next", "pgdata.any", "pgdatabase", "tls", "disk/pg", "sock"} {
		check(t, "mkdir", os.MkdirAll(in(dir), 0o700))
	}
	check(t, "link", errors.Join(os.Symlink("disk/pg", in("pgdata")), os.Symlink(".", in("pgdata.up")),
		os.Symlink(in("tls"), in("sock/upgrade"))))
	c := &confinement{private: private, dataDir: in("pgdata"), others: []string{in("sock/upgrade")}}
	needed := c.needed()
	for name, want := range map[string]bool{
		"pgdata.next": true, "pgdata.any": true, "disk/pg": true, "pgdatabase": false, "tls": false, ".": false,
	} {
		if slices.Contains(needed, in(name)) != want {
			t.Errorf("%s is accessible: %t, want %t", name, !want, want)
		}
	}
}
