package doctor

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/doctor/access"
	"kineshim/doctor/doctortest"
	"kineshim/doctor/finding"
	"kineshim/internal/pki"
	raftmember "kineshim/raftwitness/member"
	"kineshim/testkit/pgtest/pgbin"
)

func TestConfig_ReportsAllErrors(t *testing.T) {
	pgbin.Require(t)
	dir := t.TempDir()
	path := filepath.Join(dir, "k.yaml")
	for name, tc := range map[string]struct {
		content string
		want    string
	}{
		"two mistakes": {strings.ReplaceAll(doctortest.Config("relative"), "node: a", "node: A"),
			"FAIL k.yaml:\n  node: // kineshim --config " + path + " --check"},
		"an unknown key": {doctortest.Config(dir) + "colour: red\n", "FAIL unknown key \"colour\" // fix it"},
		"PostgreSQL's": {doctortest.Config(dir) + "postgres: {settings: {port: '1'}}\n",
			"FAIL k.yaml:\n  postgres.settings: // fix it"},
		"a misspelt one": {doctortest.Config(dir) + "postgres: {settings: {shared_bufers: 1GB}}\n",
			"FAIL has no setting shared_bufers: did you mean shared_buffers? // fix it"},
		"no YAML":            {"\tnode: a", "FAIL line 1: invalid YAML // fix it"},
		"nothing is missing": {doctortest.Config(dir), ""},
	} {
		t.Run(name, func(t *testing.T) {
			_, got := loadConfig(doctortest.WriteFile(t, path, tc.content))
			if tc.want == "" {
				doctortest.Expect(t, got)
				return
			}
			doctortest.Expect(t, got, tc.want)
			if name == "two mistakes" && len(got[0].Details) != 3 {
				t.Errorf("the errors are %q, want three", got[0].Details)
			}
		})
	}
	_, got := loadConfig(filepath.Join(dir, "none.yaml"))
	doctortest.Expect(t, got, "FAIL there is no // shimctl doctor --config FILE")
}

func TestConfig_FilePermissions(t *testing.T) {
	const path = "/etc/kineshim/kineshim.yaml"
	const etc = fs.ModeDir | 0o750
	for name, tc := range map[string]struct {
		dir, file access.Stat
		user      access.User
		want      string
	}{
		"as the package has it": {stat(0, 995, etc), stat(0, 995, 0o640), kineshim,
			"ok readable by the service user kineshim but not by others (mode 0640)"},
		"its own": {stat(0, 995, etc), stat(995, 995, 0o400), kineshim, "ok readable"},
		"root's alone": {stat(0, 995, etc), stat(0, 0, 0o600), kineshim,
			"FAIL kineshim cannot read " + path + " (mode 0600) // chgrp kineshim " + path + " && chmod 640 " + path},
		"in a closed directory": {stat(0, 0, etc), stat(0, 995, 0o640), kineshim,
			"FAIL kineshim cannot enter /etc/kineshim (mode 0750) // chgrp kineshim /etc/kineshim && chmod 750 /etc/kineshim"},
		"world-readable": {stat(0, 995, etc), stat(0, 995, 0o644), kineshim,
			"warn every user on this machine can read // chgrp kineshim " + path + " && chmod 640 " + path},
		"world-writable": {stat(0, 995, etc), stat(0, 995, 0o666), kineshim,
			"FAIL every user on this machine can change // chmod 640"},
		"the group's to change": {stat(0, 995, etc), stat(0, 995, 0o660), kineshim,
			"warn the group of " + path + " can change it // chmod g-w"},
		"another user's": {stat(0, 995, etc), stat(1000, 995, 0o640), kineshim,
			"warn is owned by user 1000 // chown root"},
		"for a service of root": {stat(0, 0, etc), stat(0, 0, 0o600), rootUser,
			"ok readable by the service user root"},
		"another's, for root": {stat(995, 995, fs.ModeDir|0o700), stat(995, 995, 0o400),
			rootUser, "warn is owned by user 995 // chown root"},
		"owned by root, world-readable": {stat(0, 0, etc), stat(0, 0, 0o644), rootUser,
			"warn every user on this machine can read // chmod 600 " + path},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.user.User = tc.user
			f := finding.Group{}
			n.checkConfigFile(&f, path, doctortest.Files{"/etc/kineshim": tc.dir, path: tc.file})
			doctortest.Expect(t, f.All, tc.want)
		})
	}
}

func TestConfig_DataDirectoryOwner(t *testing.T) {
	n := newNode(t)
	dir := n.cfg.DataDir
	for name, tc := range map[string]struct {
		files doctortest.Files
		want  string
	}{
		"as it should be": {doctortest.Files{dir: stat(995, 995, fs.ModeDir|0o700)},
			"ok is owned by the service user (mode 0700)"},
		"missing": {doctortest.Files{},
			"FAIL there is no data directory // install -d -m 0700 -o kineshim -g kineshim " + dir},
		"root's": {doctortest.Files{dir: stat(0, 0, fs.ModeDir|0o700)},
			"FAIL is owned by user 0, but the service runs as kineshim (995) // chown -R kineshim: " + dir},
		"a file": {doctortest.Files{dir: stat(995, 995, 0o700)}, "FAIL is not a directory // data_dir"},
		"open to others": {doctortest.Files{dir: stat(995, 995, fs.ModeDir|0o777)},
			"FAIL users other than its owner can write // chmod go-w " + dir},
	} {
		t.Run(name, func(t *testing.T) {
			f := finding.Group{}
			n.checkDataDir(&f, tc.files)
			doctortest.Expect(t, f.All, tc.want)
		})
	}
}

// Without quotes, root would chown other directories.
func TestConfig_QuotesPathsWithSpaces(t *testing.T) {
	n := newNode(t)
	n.cfg.DataDir = "/srv/my data"
	f := finding.Group{}
	n.checkDataDir(&f, doctortest.Files{"/srv/my data": stat(0, 0, fs.ModeDir|0o700)})
	doctortest.Expect(t, f.All, "FAIL is owned by user 0 // chown -R kineshim: '/srv/my data'")
	if got := access.Remedy(access.Check(doctortest.Files{"/etc/my key": stat(0, 0, 0o600)}, kineshim, "/etc/my key",
		4)); got != "chgrp kineshim '/etc/my key' && chmod 640 '/etc/my key'" {
		t.Error(got)
	}
}

func TestConfig_ReferencedFilesAreAccessible(t *testing.T) {
	n := newNode(t, `vips: [{address: 192.168.1.50, hook: [/usr/local/bin/move]}]`,
		`apiserver: {listen: ":7443", ca_file: /ca.crt}`)
	f := finding.Group{}
	n.checkNamedFiles(&f, doctortest.Files{"/usr/local/bin/move": stat(0, 0, 0o755), "/ca.crt": stat(0, 0, 0o644)})
	doctortest.Expect(t, f.All)
	n.checkNamedFiles(&f, doctortest.Files{"/usr/local/bin/move": stat(0, 0, 0o644)})
	doctortest.Expect(t, f.All, "FAIL vips.0.hook: kineshim cannot run /usr/local/bin/move // chmod 750",
		"FAIL apiserver.ca_file: // fix its path")
}

// The file is world-readable, but the service's unit hides it.
func TestConfig_HomeDirectoriesAreHidden(t *testing.T) {
	n := newNode(t, `alarms: {command: [/home/pi/notify.sh]}`, `page: {password_file: /etc/page}`)
	n.unit["ProtectHome"] = "yes"
	f := finding.Group{}
	n.checkNamedFiles(&f, doctortest.Files{"/home/pi/notify.sh": stat(1000, 1000, 0o755)})
	doctortest.Expect(t, f.All, "FAIL page.password_file: // fix its path",
		"FAIL alarms.command: the service can't access /home/pi/notify.sh // /etc/kineshim")
}

func TestConfig_ServerCertificate(t *testing.T) {
	a, err := pki.NewAuthority("c-1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "crt"), filepath.Join(dir, "key")
	n := newNode(t, "client_listen: https://127.0.0.1:2379\nclient_tls: {cert_file: "+cert+", key_file: "+key+"}")
	n.user.known = false
	for name, tc := range map[string]struct {
		lifetime time.Duration
		broken   bool
		want     []string
	}{
		"good":            {1000 * time.Hour, false, []string{"ok valid until"}},
		"about to expire": {time.Hour, false, []string{"warn client_tls: // replace the file", "ok valid until"}},
		"another's key":   {time.Hour, true, []string{"FAIL client_tls: // the matching key"}},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := a.ServerPair([]string{"a"}, tc.lifetime, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			other, err := a.ServerPair([]string{"a"}, tc.lifetime, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			if tc.broken {
				p.Key = other.Key
			}
			doctortest.WriteFile(t, cert, string(p.Cert))
			doctortest.WriteFile(t, key, string(p.Key))
			f := finding.Group{}
			n.checkNamedFiles(&f, doctortest.Files{})
			doctortest.Expect(t, f.All, tc.want...)
		})
	}
}

func TestClients_ReportsUnacceptedPlainText(t *testing.T) {
	for name, tc := range map[string]struct{ more, want string }{
		"in plain text": {"client_listen: http://127.0.0.1:2379",
			"FAIL every account on the machine // accept_plain_text: false, and client_listen: https://127.0.0.1:2379; then: " +
				"systemctl restart kineshim\nin /etc/rancher/k3s/config.yaml, and then: systemctl restart k3s\n" +
				"  datastore-endpoint: https://127.0.0.1:2379\n  datastore-cafile: "},
		"with TLS, and without client_cert_auth": {"client_tls: {cert_file: /c, key_file: /k}\nclient_listen: :2379",
			"FAIL https://:2379 requires no client certificate: anyone who can connect // accept_plain_text: false; then: " +
				"systemctl restart kineshim\nin /etc/rancher/k3s/config.yaml, and then: systemctl restart k3s\n" +
				"  datastore-certfile: "},
		"accepted": {"accept_plain_text: true", ""},
		"not created yet": {"accept_plain_text: false",
			"warn k3s.crt: no such file // systemctl restart kineshim"},
	} {
		t.Run(name, func(t *testing.T) {
			f := finding.Group{}
			n := newNode(t, tc.more)
			n.enrollment.id = &raftmember.Identity{}
			n.checkClients(&f)
			if tc.want == "" {
				doctortest.Expect(t, f.All)
				return
			}
			doctortest.Expect(t, f.All, tc.want)
		})
	}
}
