package pgexec

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestBinDirBelow_FindsEachDistributionsLayout(t *testing.T) {
	usr := t.TempDir()
	want := map[int]string{14: "lib/postgresql/14/bin", 15: "bin", 16: "pgsql-16/bin", 17: "lib/postgresql17/bin"}
	for major, dir := range want {
		want[major] = filepath.Join(usr, dir)
		check(t, "mkdir", os.MkdirAll(filepath.Dir(want[major]), 0o755))
		check(t, "rename", os.Rename(fakeBinDir(t, major, "postgres"), want[major]))
	}
	check(t, "mkdir", os.MkdirAll(filepath.Join(usr, "pgsql-18/bin"), 0o755)) // only the client is installed
	for major := OldestMajor; major <= NewestMajor; major++ {
		if got := binDirBelow(usr, major); got != want[major] {
			t.Errorf("%d: got %q, want %q", major, got, want[major])
		}
	}
}

func TestInstallCommand_NamesThePackageTool(t *testing.T) {
	const (
		ubuntu = "ID=ubuntu\nID_LIKE=debian\nVERSION_ID=\"24.04\"\n"
		rocky9 = "ID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"\nVERSION_ID=\"9.4\"\n"
		rhel10 = "ID=\"rhel\"\nID_LIKE=\"centos fedora\"\nVERSION_ID=\"10.0\"\n"
		leap   = "ID=\"opensuse-leap\"\nID_LIKE=\"suse opensuse\"\nVERSION_ID=\"15.6\"\n"
	)
	for _, c := range []struct {
		release string
		major   int
		want    string
	}{
		{ubuntu, 16, "apt-get install postgresql-16"},
		{"", 0, "apt-get install postgresql"},
		{"ID=fedora\nVERSION_ID=42\n", 17, "dnf install postgresql17-server postgresql17-contrib"},
		{rhel10, 0, "dnf install postgresql-server postgresql-contrib"},
		{rocky9, 0, "dnf module enable postgresql:16 && dnf install postgresql-server postgresql-contrib"},
		{rocky9, 17, "add postgresql.org's repository, then dnf install postgresql17-server postgresql17-contrib"},
		{leap, 16, "zypper install postgresql16-server postgresql16-contrib"},
	} {
		if got := installCommand(c.release, c.major); got != c.want {
			t.Errorf("%q, %d: got %q, want %q", c.release, c.major, got, c.want)
		}
	}
}

func TestDefaultIsTooNew(t *testing.T) {
	for file, want := range map[string]bool{
		"var/lib/apt/lists/deb.debian.org_debian_dists_trixie_InRelease":                 false,
		"var/lib/apt/lists/apt.postgresql.org_pub_repos_apt_dists_trixie-pgdg_InRelease": true,

		fmt.Sprintf("usr/lib/postgresql/%d/bin/postgres", OldestMajor-1): false,
		fmt.Sprintf("usr/lib/postgresql/%d/bin/postgres", NewestMajor+1): true,
		fmt.Sprintf("usr/pgsql-%d/bin/postgres", NewestMajor+2):          true,
	} {
		root := t.TempDir()
		check(t, "mkdir", os.MkdirAll(filepath.Join(root, filepath.Dir(file)), 0o755))
		check(t, "write", os.WriteFile(filepath.Join(root, file), nil, 0o755))

		if got := defaultIsTooNew(root); got != want {
			t.Errorf("with %s: defaultIsTooNew() = %t, want %t", file, got, want)
		}
	}
}
