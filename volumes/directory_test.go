package volumes

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestHost_OpensOnlyRealDirectoriesBelowStorage(t *testing.T) {
	root := t.TempDir()
	err := errors.Join(os.CopyFS(root, fstest.MapFS{
		"etc/rancher/k3s/config.yaml": {Data: []byte("node-name: node1\ndefault-local-storage-path: /storage")},
		AllowedFile[1:]:               {Data: []byte("# a link is fine here\n" + root + "/linked/\n")},
		"storage/a/b/file":            {}, "storage2/a/file": {}, "disk/a/file": {},
	}), os.Symlink("disk", root+"/linked"), os.Symlink("../storage2", root+"/storage/out"),
		os.Symlink("a", root+"/storage/in"))
	h, loadErr := LoadHost(root)
	if err := errors.Join(err, loadErr); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]bool{
		"storage/a": true, "storage/a/b/": true, "linked/a": true,
		"storage": false, "storage/.": false, "storage2/a": false, "storage/../storage2/a": false, "storage/a/b/file": false,
		"storage/out": false, "storage/out/a": false, "storage/in": false, "storage/in/b": false, "storage/missing": false,
	} {
		dir, err := h.Open(root + "/" + path)
		if (err == nil) != want {
			t.Errorf("%s: got error %v, want success: %t", path, err, want)
		}
		dir.Close()
	}
	for _, line := range []string{"/", "mnt", "/mnt/.."} {
		if err := os.WriteFile(root+AllowedFile, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadHost(root); err == nil || !strings.Contains(err.Error(), AllowedFile) {
			t.Errorf("%q: got %v, want an error that names the file", line, err)
		}
	}
}
