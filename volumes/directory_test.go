package volumes

import (
	"errors"
	"os"
	"syscall"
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

	for path, want := range map[string]error{
		"storage/a":             nil,
		"storage/a/b/":          nil,
		"linked/a":              nil,
		"storage":               ErrNotAllowed,
		"storage/.":             ErrNotAllowed,
		"storage2/a":            ErrNotAllowed,
		"storage/../storage2/a": ErrNotAllowed,
		"storage/a/b/file":      syscall.ENOTDIR,
		"storage/out":           ErrLink,
		"storage/out/a":         ErrLink,
		"storage/in":            ErrLink,
		"storage/in/b":          ErrLink,
		"storage/missing":       syscall.ENOENT,
	} {
		// A dangling link would be refused even if Open followed links.
		mustResolve := want != syscall.ENOENT
		if _, err := os.Stat(root + "/" + path); mustResolve && err != nil {
			t.Fatalf("Stat(%s) = %v, want a path that resolves", path, err)
		}

		dir, err := h.Open(root + "/" + path)
		if !errors.Is(err, want) {
			t.Errorf("Open(%s) = %v, want %v", path, err, want)
		}
		dir.Close()
	}
}
