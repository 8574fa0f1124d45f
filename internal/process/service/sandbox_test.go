package service

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSandbox_MayWrite(t *testing.T) {
	packaged := Sandbox{User: "kineshim", StateDirectory: "kineshim", ProtectSystem: "strict"}
	edited := packaged
	edited.ReadWritePaths = "/mnt/other -/srv/kineshim"
	spaced := packaged
	spaced.ReadWritePaths = `/mnt/other "-/srv/my data" "/srv/à côté"`
	homes := packaged
	homes.ProtectHome, homes.ReadWritePaths = "yes", "/home/kineshim /homes"
	opened := homes
	opened.ProtectHome = "read-only"
	for _, c := range []struct {
		s    Sandbox
		dir  string
		want bool
	}{
		{homes, "/home/kineshim", false}, {homes, "/homes", true}, {opened, "/home/kineshim", true},
		{Sandbox{ProtectHome: "yes"}, "/root/x", false},
		{packaged, "/var/lib/kineshim", true}, {packaged, "/var/lib/kineshim/data", true},
		{packaged, "/var/lib/kineshim2", false}, {packaged, "/srv/kineshim", false},
		{edited, "/srv/kineshim", true}, {edited, "/srv", false}, {edited, "/mnt/other/x", true},
		{Sandbox{User: "kineshim"}, "/srv/kineshim", true},
		{spaced, "/srv/my data", true}, {spaced, "/srv/my", false}, {spaced, "/srv/à côté/a", true},
		{spaced, "/mnt/other", true},
	} {
		if got := c.s.MayWrite(c.dir); got != c.want {
			t.Errorf("%+v, %s: %v", c.s, c.dir, got)
		}
	}
}

// A command without quotes would change the owner of other directories.
func TestCommandsForADirectoryWithASpace(t *testing.T) {
	const dir = "/srv/my data"
	s := Sandbox{User: "kineshim", ProtectSystem: "strict"}
	err := s.problems("kineshim.service", dir, 1)
	for _, want := range []string{
		"install -d -m 0700 -o kineshim -g kineshim '/srv/my data'", `ReadWritePaths="/srv/my data"`,
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want %s", err, want)
		}
	}
}

// ReadWritePaths= has no effect below what ProtectHome=yes hides; see systemd.exec(5).
func TestSandbox_HomeDirectoryNeedsProtectHome(t *testing.T) {
	for dir, want := range map[string]string{
		"/home/kineshim": "[Service]: ProtectHome=read-only and ReadWritePaths=/home/kineshim",
		"/home/my data":  `ProtectHome=read-only and ReadWritePaths="/home/my data"`,
		"/srv/home":      "[Service]: ReadWritePaths=/srv/home",
	} {
		if got := AllowWriteCommand("kineshim.service", dir); !strings.HasSuffix(got, want) {
			t.Errorf("%s: %s", dir, got)
		}
	}
}

func TestUIDOf_AcceptsNumericUsers(t *testing.T) {
	for name, want := range map[string]int{"": 0, "root": 0, "1000": 1000, "nobody-of-this-name": 0} {
		if got := uidOf(name); got != want {
			t.Errorf("%q: %d, want %d", name, got, want)
		}
	}
}

func TestADirectoryThatTheServiceCannotUseIsRefused(t *testing.T) {
	dir := t.TempDir()
	own := os.Geteuid()
	s := Sandbox{User: "kineshim", ProtectSystem: "strict", ReadWritePaths: dir}
	if err := s.problems("kineshim.service", dir, own); err != nil {
		t.Errorf("its own: %v", err)
	}
	for name, c := range map[string]struct {
		dir  string
		uid  int
		want []string
	}{
		"another's": {dir, own + 1, []string{"install -d -m 0700 -o kineshim"}},
		"missing":   {filepath.Join(dir, "none"), own + 1, []string{"install -d"}},
		"outside":   {t.TempDir(), own, []string{"systemctl edit kineshim", "ReadWritePaths="}},
		"both":      {t.TempDir(), own + 1, []string{"install -d", "ReadWritePaths="}},
	} {
		err := s.problems("kineshim.service", c.dir, c.uid)
		for _, w := range c.want {
			if err == nil || !strings.Contains(err.Error(), w) {
				t.Errorf("%s: %v; want %q", name, err, w)
			}
		}
	}
}
