package kubeconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"k8s.io/client-go/rest"

	"kineshim/k3s/k3sconfig"
	"kineshim/workloads/kube"
)

// K3sAdmin is where k3s publishes its admin kubeconfig, and the default of --kubeconfig. With
// write-kubeconfig, it links to a user's file, which may select another cluster or run a credential
// plugin. Root must not follow that link.
const K3sAdmin = "/etc/rancher/k3s/k3s.yaml"

// loadK3s reads the admin kubeconfig that the k3s below root keeps for itself. That refers to files in
// server/tls, and to the API server's loopback port, which is https-listen-port plus one.
func loadK3s(root string) (*rest.Config, error) {
	k, err := k3sconfig.Inspect(root)
	if err != nil {
		return nil, fmt.Errorf("read k3s's configuration: %w", err)
	}
	return LoadConfig(filepath.Join(k.ServerDir, "cred/admin.kubeconfig"))
}

// K3sClient returns an admin's client for the k3s below root.
func K3sClient(root string) (*kube.Client, error) {
	config, err := loadK3s(root)
	if err != nil {
		return nil, err
	}
	return kube.New(config)
}

// LoadFlag loads the value of --kubeconfig. K3sAdmin stands for the private copy of the k3s below root.
func LoadFlag(root, path string) (*rest.Config, error) {
	if path != K3sAdmin {
		return LoadConfig(path)
	}

	config, err := loadK3s(root)
	unprivileged := errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0 // write-kubeconfig-mode may admit this user

	// A k3s in a container may share only the published file with this machine.
	published, statErr := os.Lstat(filepath.Join(root, path))
	onlyPublished := errors.Is(err, fs.ErrNotExist) && statErr == nil && published.Mode().IsRegular()

	if unprivileged || onlyPublished {
		return LoadConfig(filepath.Join(root, path))
	}
	return config, err
}
