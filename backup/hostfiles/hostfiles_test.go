package hostfiles

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kineshim/volumes"
)

const (
	k3sDir     = "/etc/rancher/k3s/"
	kubeconfig = "users:\n- name: default\n  user:\n    client-key-data: c2VjcmV0\n"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for path, content := range files {
		must(t, os.MkdirAll(filepath.Dir(root+path), 0o755))
		must(t, os.WriteFile(root+path, []byte(content), 0o600))
	}
}

func TestCollect_CopiesOnlyListedFilesExactly(t *testing.T) {
	root := t.TempDir()
	want := map[string]string{
		k3sDir + "config.yaml":                           "\ufeffnot: [yaml\r\n\xff",
		k3sDir + "config.yaml.d/10 empty.YML":            "",
		k3sDir + "config.yaml.d/kineshim-inherited.yaml": "# no client-key-data: here\n",
		k3sDir + "registries.yaml":                       strings.Repeat("#", maxFileBytes),
		volumes.AllowedFile:                              "/mnt/disks\n",
	}
	write(t, root, want)
	write(t, root, map[string]string{
		k3sDir + "k3s.yaml": kubeconfig, k3sDir + "other.yaml": "",
		k3sDir + "config.yaml.d/kineshim.yaml": "", k3sDir + "config.yaml.d/a.yaml~": "",
	})

	got, err := Collect(root)
	must(t, err)
	if !maps.EqualFunc(got.Files, want, func(a []byte, b string) bool { return string(a) == b }) || len(got.Skipped) > 0 {
		t.Errorf("Collect() = %.60q, want the files %.60q", got, want)
	}
}

func TestCollect_FindsConfigThatUnitNames(t *testing.T) {
	root := t.TempDir()
	write(t, root, map[string]string{
		"/etc/systemd/system/k3s.service": "[Service]\nExecStart=/usr/local/bin/k3s server --config /srv/k.yaml\n",
		"/srv/k.yaml":                     "", "/srv/k.yaml.d/a.yaml": "",
	})

	c, err := Collect(root)
	must(t, err)
	if got, want := c.Diff(Copy{}), []string{"/srv/k.yaml", "/srv/k.yaml.d/a.yaml"}; !slices.Equal(got, want) {
		t.Errorf("copied %q, want %q", got, want)
	}
}

func TestCollect_SkipsUnfitFiles(t *testing.T) {
	for name, tc := range map[string]struct {
		create func() error
		want   string
	}{
		"link":             {func() error { return os.Symlink("k3s.yaml", "config.yaml") }, "symbolic link"},
		"hard link":        {func() error { return os.Link("k3s.yaml", "registries.yaml") }, "kubeconfig"},
		"linked directory": {func() error { return os.Symlink(".", "config.yaml.d") }, "kubeconfig"},
		"pipe":             {func() error { return syscall.Mkfifo("config.yaml", 0o600) }, "not a regular file"},
		"large": {func() error {
			return os.WriteFile("config.yaml", make([]byte, maxFileBytes+1), 0o600)
		}, "larger"},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			write(t, root, map[string]string{k3sDir + "k3s.yaml": kubeconfig})
			t.Chdir(root + k3sDir)
			must(t, tc.create())

			got, err := Collect(root)
			must(t, err)
			if len(got.Files) > 0 || len(got.Skipped) != 1 || !strings.Contains(got.Omissions()[0], tc.want) {
				t.Errorf("Collect() = %.60q, want one file skipped with %q", got, tc.want)
			}
		})
	}
}

func TestCollect_LimitsTotalSize(t *testing.T) {
	const fitting = maxCopyBytes / maxFileBytes
	root := t.TempDir()
	for i := range fitting + 1 {
		path := fmt.Sprintf("%sconfig.yaml.d/%d.yaml", k3sDir, i)
		write(t, root, map[string]string{path: strings.Repeat("#", maxFileBytes)})
	}

	got, err := Collect(root)
	must(t, err)
	if len(got.Files) != fitting || len(got.Skipped) != 1 {
		t.Errorf("copied %d files and skipped %d, want %d and 1", len(got.Files), len(got.Skipped), fitting)
	}
}

// Whatever the names, the disk gets exactly the files that Extract returns, and all are private.
func TestExtract_StaysInItsDirectory(t *testing.T) {
	parts := []string{"", ".", "..", "etc", "etc", "a", "node1", "\n", "\x00", strings.Repeat("x", 300)}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		part := func() string { return parts[random.IntN(len(parts))] }
		servers := Servers{"good": {Files: map[string][]byte{"/etc/a": []byte("good")}}}
		for _, server := range []string{part(), part(), part() + "/" + part(), "node1"} {
			servers[server] = Copy{Files: map[string][]byte{
				part(): nil, "/" + part(): nil, "/" + part() + "/" + part(): nil, "/../good/etc/a": nil,
			}}
		}

		top := t.TempDir()
		dir := top + "/1/2/3/4/files" // deep enough for any of those names to stay below top
		write(t, dir, map[string]string{"/stale": ""})
		must(t, os.Symlink(top, dir+"/node1"))
		written, err := servers.Extract(dir)
		if err == nil {
			t.Errorf("seed %d: Extract() reports no invalid name", seed)
		}

		want := map[string]string{dir + "/good/etc/a": "-rw------- good"}
		for server, c := range written {
			for path, content := range c.Files {
				want[dir+"/"+server+path] = "-rw------- " + string(content)
			}
		}
		if got := filesBelow(t, top); !maps.Equal(got, want) {
			t.Errorf("seed %d: the disk has %q, want %q", seed, got, want)
		}
	}
}

// filesBelow returns each file's mode and content.
func filesBelow(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		files[path] = fmt.Sprintf("%v %s", info.Mode(), content)
		return err
	}))
	return files
}

func TestList_MarksDifferences(t *testing.T) {
	got := Servers{
		"node1": {Files: map[string][]byte{"/a": {1}, "/b": {1}, "/c": {}}},
		"node2": {Files: map[string][]byte{"/a": {1}, "/b": {2}}},
	}.List()
	want := strings.ReplaceAll("  node1/a\n  node1/b*\n  node1/c*\n  node2/a\n  node2/b*\n",
		"*", "  (not the same on both servers)")
	if got != want {
		t.Errorf("List() = %q, want %q", got, want)
	}
}
