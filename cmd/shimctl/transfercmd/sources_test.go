package transfercmd

import (
	"archive/zip"
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/kineshim/snapshot"
)

func zipped(t *testing.T, name string, content []byte) string {
	t.Helper()
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	w, err := z.Create(name)
	if err == nil {
		_, err = w.Write(content)
	}
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestImport_ShowsMissingWALAndNewestTime(t *testing.T) {
	path := stateDB(t, systemNamespace)
	db, err := sql.Open("sqlite", path)
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.Exec(`PRAGMA journal_mode = WAL;
		UPDATE kine SET value = '{"metadata":{"creationTimestamp":"2024-03-15T12:00:00Z"}}'
		WHERE name LIKE '/registry/%'`)
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	r := shimctl.Invoke(t, serveTaking(t, &takingNode{}), "", "import", filepath.Dir(path))
	r.Expect(t, exitcode.OK, path+": 1 keys", "newest time in the data: 2024-03-1")
	before, after, _ := strings.Cut(r.Stdout, "Compared:")
	if warning := "without its -wal"; !strings.Contains(before, warning) || !strings.Contains(after, warning) {
		t.Errorf("the warning must come before the import and with its result:\n%s", r.Stdout)
	}
}

func TestSources_StandardInput(t *testing.T) {
	db, err := os.ReadFile(stateDB(t, systemNamespace))
	if err != nil {
		t.Fatal(err)
	}
	state, snap := zipped(t, "db/state.db", db), zipped(t, "etcd-snapshot-1", EtcdSnapshotOf(t))
	shimctl.Invoke(t, serveTaking(t, &takingNode{}), state, "import", "--replace", "--yes", "-").
		Expect(t, exitcode.OK, "all 1 keys")
	shimctl.Invoke(t, nil, snap, "snapshot", "status", "-").Expect(t, exitcode.OK, "standard input is valid")
	shimctl.Invoke(t, nil, "", "snapshot", "status", SnapshotFile(t, []byte(snap))).
		Expect(t, exitcode.OK, "a.snap is valid", fmt.Sprintf("(%d bytes)", len(snap)))
	shimctl.Invoke(t, nil, state, "snapshot", "status", "-").Expect(t, exitcode.Failed, "stderr: use shimctl import")
	for _, data := range []string{snap, string(SnapshotOf(t, 2, false))} {
		c := &restoreControl{answer: restored, after: -1}
		shimctl.Invoke(t, []string{serveRestore(t, c)}, data, "snapshot", "restore", "-").Expect(t, exitcode.OK, "Restored")
		_, sent := c.got()
		if h, err := snapshot.Verify(bytes.NewReader(sent)); err != nil || h.Keys != 2 {
			t.Errorf("%+v, %v", h, err)
		}
	}
	shimctl.Invoke(t, nil, state, "import", "--replace", "-").Expect(t, exitcode.Usage, "stderr: add --yes")
	shimctl.Invoke(t, nil, snap, "snapshot", "restore", "--replace", "/dev/stdin").Expect(t, exitcode.Usage,
		"stderr: add --yes")
}

func TestSave_StandardOutput(t *testing.T) {
	whole := EtcdSnapshotOf(t)
	s := []string{ServeSaver(t, &Saver{Parts: [][]byte{whole}})}
	r := shimctl.Invoke(t, s, "", "snapshot", "save", "-")
	if r.Code != exitcode.OK || r.Stdout != string(whole) || !strings.Contains(r.Stderr, "Saved to standard output") {
		t.Errorf("exit code %d, %d bytes of %d, %s", r.Code, len(r.Stdout), len(whole), r.Stderr)
	}
	r = shimctl.Invoke(t, []string{ServeSaver(t, &Saver{Parts: [][]byte{whole[:5000]}})}, "", "snapshot", "save", "-")
	if r.Code != exitcode.Failed || r.Stdout != "" {
		t.Errorf("a truncated snapshot: exit code %d, %d bytes", r.Code, len(r.Stdout))
	}
	shimctl.Invoke(t, s, "", "export", "-").Expect(t, exitcode.Usage, "stderr: not to standard output")
}

func TestSources_NeverShowPasswords(t *testing.T) {
	nowhere := t.TempDir()
	config := filepath.Join(nowhere, "k3s.yaml")
	setting := "datastore-endpoint: mysql://k3s:a@secret@unix(" + nowhere + "/s)/"
	if err := os.WriteFile(config, []byte(setting), 0o600); err != nil {
		t.Fatal(err)
	}
	for source, says := range map[string]string{
		"postgres://k3s:a@secret@/K3s?host=" + nowhere:  "postgres:///K3s: failed to connect",
		"postgres://k3s:a@secret/b@db/k3s":              "percent-encode",
		"mysql://k3s:a/secret@unix(" + nowhere + "/s)":  "/s)/kubernetes",
		"https://root:secret@etcd:2379":                 "ETCDCTL_USER",
		"datastore-endpoint: postgres://k3s:secret@db/": "must start with",
		"k3s:secret@tcp(db)/k3s":                        "no such file",
		config:                                          "(from " + config + ")",
	} {
		r := shimctl.Invoke(t, nil, "", "import", "--dry-run", source)
		r.Expect(t, exitcode.Failed, "stderr: "+says)
		all := r.Stdout + r.Stderr + shimctl.Invoke(t, nil, "", "snapshot", "status", source).Stderr
		if strings.Contains(all, "secret") {
			t.Errorf("the password is shown: %s", all)
		}
	}
}
