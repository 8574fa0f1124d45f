package doctor

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kineshim/doctor/doctortest"
	"kineshim/internal/pki"
	raftmember "kineshim/raftwitness/member"
)

// enrol writes the identity to a directory, with a certificate that is valid for lifetime.
func enrol(t *testing.T, dir string, a *pki.Authority, id raftmember.Identity, lifetime time.Duration) enrollment {
	t.Helper()
	e, err := id.Enrolment(a, lifetime)
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Save(dir); err != nil {
		t.Fatal(err)
	}
	return loadEnrollment(dir)
}

func newAuthority(t *testing.T, cluster string) *pki.Authority {
	t.Helper()
	a, err := pki.NewAuthority(cluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// owned returns the files of an enrolled data node, with the correct owners and modes.
func owned(dir string) doctortest.Files {
	f := doctortest.Files{}
	for _, name := range serviceFiles {
		mode := fs.FileMode(0o600)
		if name == "tls" || name == "raft" {
			mode = fs.ModeDir | 0o700
		}
		f[filepath.Join(dir, name)] = stat(995, 995, mode)
	}
	return f
}

func TestEnrollment_Findings(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, tc := range map[string]struct {
		more string
		// spoil changes the node, which has just been enrolled.
		spoil func(t *testing.T, n *node, a *pki.Authority, files doctortest.Files)
		life  time.Duration
		want  []string
	}{
		"enrolled": {life: year, want: []string{"ok a data node of cluster ", "ok is valid until"}},
		"enrolled, and not started yet": {life: year,
			spoil: func(_ *testing.T, n *node, _ *pki.Authority, files doctortest.Files) {
				delete(files, filepath.Join(n.cfg.DataDir, "raft"))
			}, want: []string{"ok a data node of cluster ", "ok is valid until"}},
		"not yet": {life: year, spoil: func(t *testing.T, n *node, _ *pki.Authority, _ doctortest.Files) {
			n.enrollment = loadEnrollment(t.TempDir())
		}, want: []string{"FAIL this node isn't in a cluster yet // echo TOKEN | kineshim join"}},
		"a broken identity": {life: year, spoil: func(t *testing.T, n *node, _ *pki.Authority, _ doctortest.Files) {
			path := doctortest.WriteFile(t, filepath.Join(t.TempDir(), "identity.json"), "{")
			n.enrollment = loadEnrollment(filepath.Dir(path))
		}, want: []string{"FAIL read identity // shimctl node replace a"}},
		"another's name": {life: year,
			spoil: func(_ *testing.T, n *node, _ *pki.Authority, _ doctortest.Files) { n.cfg.Name = "x" },
			want: []string{`FAIL is enrolled as "a", the configuration says node: x // kineshim won't start`,
				"ok is valid until"}},
		"another timeout": {life: year, spoil: func(_ *testing.T, n *node, _ *pki.Authority, _ doctortest.Files) {
			n.cfg.Timing.HeartbeatTimeout = time.Second
		},
			want: []string{"FAIL heartbeat_timeout is 1s, but the cluster was created with 500ms // fix the configuration",
				"ok is valid until"}},
		"an unknown member": {life: year,
			spoil: func(_ *testing.T, n *node, _ *pki.Authority, _ doctortest.Files) { n.others = n.others[:1] },
			want:  []string{`FAIL the cluster has a member "w" // fix the configuration`, "ok is valid until"}},
		"an expired certificate": {life: time.Millisecond,
			want: []string{"ok a data node", "FAIL expired on // systemctl restart kineshim"}},
		"a late certificate": {life: year,
			spoil: func(_ *testing.T, n *node, _ *pki.Authority, _ doctortest.Files) {
				n.now = n.now.Add(year - 20*24*time.Hour)
			},
			want: []string{"ok a data node", "warn expires on // systemctl restart kineshim"}},
		"another's certificate": {life: year, spoil: func(t *testing.T, n *node, a *pki.Authority, _ doctortest.Files) {
			other := *n.enrollment.id
			other.ServerID = raftmember.NewServerID("a")
			_, n.enrollment.credentialsErr = other.LoadCredentials(n.cfg.DataDir)
		}, want: []string{"ok a data node", "warn not this member's certificate // systemctl restart kineshim"}},
		"no certificates": {life: year, spoil: func(t *testing.T, n *node, _ *pki.Authority, _ doctortest.Files) {
			if err := os.Remove(filepath.Join(n.cfg.DataDir, "tls", "member.pem")); err != nil {
				t.Fatal(err)
			}
			n.enrollment = loadEnrollment(n.cfg.DataDir)
		}, want: []string{"ok a data node", "FAIL the certificates: // shimctl node replace a"}},
		"no key of the authority": {life: year, spoil: func(t *testing.T, n *node, _ *pki.Authority, _ doctortest.Files) {
			if err := os.Remove(filepath.Join(n.cfg.DataDir, "tls", "ca.key")); err != nil {
				t.Fatal(err)
			}
			n.enrollment = loadEnrollment(n.cfg.DataDir)
		}, want: []string{"ok a data node", "ok is valid until",
			"FAIL the key that this node uses to renew certificates // shimctl node replace a"}},
		"no secrets": {life: year, spoil: func(_ *testing.T, n *node, _ *pki.Authority, files doctortest.Files) {
			delete(files, filepath.Join(n.cfg.DataDir, "secrets.json"))
		}, want: []string{"ok a data node", "ok is valid until", "FAIL there is no // shimctl node replace a"}},
		"root's files": {life: year, spoil: func(_ *testing.T, n *node, _ *pki.Authority, files doctortest.Files) {
			files[filepath.Join(n.cfg.DataDir, "tls")] = stat(0, 0, fs.ModeDir|0o700)
		}, want: []string{"ok a data node", "ok is valid until", "FAIL is owned by user 0 // chown -R kineshim: "}},
		"open secrets": {life: year, spoil: func(_ *testing.T, n *node, _ *pki.Authority, files doctortest.Files) {
			files[filepath.Join(n.cfg.DataDir, "secrets.json")] = stat(995, 995, 0o644)
		}, want: []string{"ok a data node", "ok is valid until", "warn secrets.json is secret // chmod 600 "}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			id := founded(n.cfg)["a"]
			a := newAuthority(t, id.ClusterID)
			n.enrollment = enrol(t, n.cfg.DataDir, a, id, tc.life)
			n.self, n.others = membersOf(n.cfg, n.enrollment.id)
			n.now = time.Now()
			files := owned(n.cfg.DataDir)
			if tc.spoil != nil {
				tc.spoil(t, n, a, files)
			}
			doctortest.Expect(t, n.checkEnrollment(files), tc.want...)
		})
	}
}
