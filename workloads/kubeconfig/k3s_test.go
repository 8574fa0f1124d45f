package kubeconfig

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestK3sClient_LooksWhereK3sWritesItsKubeconfig(t *testing.T) {
	for config, want := range map[string]string{
		"debug: true":                      "etc/rancher/k3s/k3s.yaml",
		"write-kubeconfig: /srv/admin.yml": "srv/admin.yml",
	} {
		root := t.TempDir()
		if err := os.CopyFS(root, fstest.MapFS{"etc/rancher/k3s/config.yaml": {Data: []byte(config)}}); err != nil {
			t.Fatal(err)
		}
		if _, err := K3sClient(root); err == nil || !strings.Contains(err.Error(), filepath.Join(root, want)) {
			t.Errorf("with %q: got %v, want an error about the missing %s", config, err, want)
		}
	}
}
