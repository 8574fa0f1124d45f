package kubeconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

func kubeconfigFor(server string) string {
	return fmt.Sprintf("current-context: c\ncontexts: [{name: c, context: {cluster: c}}]\n"+
		"clusters: [{name: c, cluster: {server: %q}}]\n", server)
}

func TestK3s_IgnoresPublishedKubeconfig(t *testing.T) {
	const local, other, usersFile = "https://127.0.0.1:6444", "https://other.example", "/home/admin/.kube/config"
	for option, dataDir := range map[string]string{"": k3sconfig.DefaultDataDir, "data-dir: /srv/k3s": "/srv/k3s"} {
		root := t.TempDir()
		k3stest.WriteFiles(t, root, map[string]string{
			k3sconfig.DefaultFile: "write-kubeconfig: " + usersFile + "\n" + option,
			usersFile:             kubeconfigFor(other),
		})
		k3stest.Must(t, os.Symlink(filepath.Join(root, usersFile), filepath.Join(root, K3sAdmin)))

		if _, err := K3sClient(root); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("K3sClient() without k3s's copy: got %v, want a missing file", err)
		}
		if _, err := LoadFlag(root, K3sAdmin); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("LoadFlag() without k3s's copy: got %v, want a missing file", err)
		}

		k3stest.WriteFiles(t, root, map[string]string{dataDir + "/server/cred/admin.kubeconfig": kubeconfigFor(local)})
		for flag, want := range map[string]string{K3sAdmin: local, filepath.Join(root, usersFile): other} {
			if got, err := LoadFlag(root, flag); err != nil || got.Host != want {
				t.Errorf("LoadFlag(%s) = %v, %v; want the server %s", flag, got, err, want)
			}
		}
	}
}

func TestLoadFlag_UsesPublishedFileWithoutPrivateOne(t *testing.T) {
	const want = "https://127.0.0.1:6443"
	root := t.TempDir()
	k3stest.WriteFiles(t, root, map[string]string{K3sAdmin: kubeconfigFor(want)})

	if got, err := LoadFlag(root, K3sAdmin); err != nil || got.Host != want {
		t.Errorf("LoadFlag() = %v, %v; want the server %s", got, err, want)
	}
}
