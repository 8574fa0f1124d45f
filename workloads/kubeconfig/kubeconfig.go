// Package kubeconfig reads kubeconfig files. It is separate from package kube so that the daemon
// doesn't link client-go's loader.
package kubeconfig

import (
	"fmt"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// LoadConfig returns the file's current context. Unlike kubectl, it never falls back to the
// environment or a default server. An error from opening the file matches fs.ErrNotExist or
// fs.ErrPermission.
func LoadConfig(path string) (*rest.Config, error) {
	file, err := clientcmd.LoadFromFile(path)
	if err == nil {
		err = clientcmd.ResolveLocalPaths(file)
	}
	if err != nil {
		return nil, fmt.Errorf("read kubeconfig %s: %w", path, err)
	}
	config, err := clientcmd.NewNonInteractiveClientConfig(*file, "", &clientcmd.ConfigOverrides{}, nil).ClientConfig()
	if clientcmd.IsEmptyConfig(err) { // its message recommends a variable that has no effect here
		return nil, fmt.Errorf("kubeconfig %s names no server: check its current-context", path)
	}
	if err != nil {
		return nil, fmt.Errorf("kubeconfig %s: %w", path, err)
	}
	return config, nil
}
