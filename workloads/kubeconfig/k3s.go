package kubeconfig

import (
	"fmt"
	"path/filepath"

	"kineshim/internal/k3s/k3sconfig"
	"kineshim/workloads/kube"
)

// K3sClient returns a client with the kubeconfig of the k3s below root.
func K3sClient(root string) (*kube.Client, error) {
	k, err := k3sconfig.Inspect(root)
	if err != nil {
		return nil, fmt.Errorf("read k3s's configuration: %w", err)
	}
	config, err := LoadConfig(filepath.Join(root, k.Kubeconfig))
	if err != nil {
		return nil, err
	}
	return kube.New(config)
}
