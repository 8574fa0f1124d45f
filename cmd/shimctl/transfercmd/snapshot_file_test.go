package transfercmd

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/kineshim/snapshot"
)

func TestSnapshotStatus_EtcdFormat(t *testing.T) {
	whole := EtcdSnapshotOf(t)
	path := SnapshotFile(t, whole)
	r := shimctl.Invoke(t, nil, "", "snapshot", "status", path)
	r.Expect(t, exitcode.OK, "is valid.", "cluster   c-7f3a", "revision  5", "keys      2",
		"users     1, and 0 roles", "1 min 30 s ago", "format    etcd")
	if strings.Contains(r.Stdout, "member/wal") {
		t.Errorf("mistaken for a copy: %s", r.Stdout)
	}
	r = shimctl.Invoke(t, nil, "", "snapshot", "status", "-o", "json", SnapshotFile(t, whole[:len(whole)-32]))
	r.Expect(t, exitcode.OK)
	var got map[string]any
	if err := json.Unmarshal([]byte(r.Stdout), &got); err != nil {
		t.Fatal(err)
	}
	if got["format"] != "etcd" || got["checksum"] != false || got["users"] != 1.0 || got["compacted"] != 3.0 {
		t.Errorf("%v", got)
	}
	shimctl.Invoke(t, nil, "", "snapshot", "status", SnapshotFile(t, whole[:len(whole)-32])).Expect(t,
		exitcode.OK, "copied from an etcd data directory", "member/wal")
	whole[5000] ^= 1
	shimctl.Invoke(t, nil, "", "snapshot", "status", SnapshotFile(t, whole)).Expect(t, exitcode.Failed,
		"stderr: checksum mismatch")
}

func TestSave_KeepsEtcdFormat(t *testing.T) {
	whole := EtcdSnapshotOf(t)
	path := filepath.Join(t.TempDir(), "today.snap")
	shimctl.Invoke(t, []string{ServeSaver(t, &Saver{Parts: [][]byte{nil, whole}})}, "", "snapshot", "save",
		path).Expect(t, exitcode.OK, "2 keys and 1 leases at revision 5")
	if b, err := os.ReadFile(path); !bytes.Equal(b, whole) || err != nil {
		t.Errorf("%d bytes of %d, %v", len(b), len(whole), err)
	}
}

func TestSave_WarnsWhenReplacingSymlink(t *testing.T) {
	path := filepath.Join(t.TempDir(), "today.snap")
	if err := os.Symlink("/backup/elsewhere.snap", path); err != nil {
		t.Fatal(err)
	}
	s := ServeSaver(t, &Saver{Parts: [][]byte{EtcdSnapshotOf(t)}})
	shimctl.Invoke(t, []string{s}, "", "snapshot", "save", path).Expect(t, exitcode.OK,
		"stderr: warning: "+path+" was a symbolic link to /backup/elsewhere.snap")
}

func TestSave_FailsWithoutChecksum(t *testing.T) {
	whole, path := EtcdSnapshotOf(t), filepath.Join(t.TempDir(), "today.snap")
	shimctl.Invoke(t, []string{ServeSaver(t, &Saver{Parts: [][]byte{whole[:len(whole)-32]}})}, "", "snapshot",
		"save", path).Expect(t, exitcode.Failed, "stderr: its checksum is missing")
	if all, err := os.ReadDir(filepath.Dir(path)); err != nil || len(all) != 0 {
		t.Errorf("%v, %v", all, err)
	}
}

func TestRestore_ConvertsEtcdFormat(t *testing.T) {
	c := &restoreControl{answer: restored, after: -1}
	r := shimctl.Invoke(t, []string{serveRestore(t, c)}, "", "snapshot", "restore", SnapshotFile(t, EtcdSnapshotOf(t)))
	r.Expect(t, exitcode.OK, "2 keys and 1 leases at revision 5", "Its users (1) and roles (0) replace the cluster's.",
		"Restored: 20 keys")
	_, data := c.got()
	in, err := snapshot.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	if in.Header().Access == nil || len(in.Header().Access.Users) != 1 {
		t.Errorf("%+v", in.Header())
	}
	for {
		_, err := in.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
