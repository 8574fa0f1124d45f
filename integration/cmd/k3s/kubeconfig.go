package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

const privateKubeconfigFormat = `apiVersion: v1
kind: Config
clusters: [{name: local, cluster: {server: "https://%s", certificate-authority: %q}}]
users: [{name: user, user: {client-certificate: %q, client-key: %q}}]
contexts: [{name: Default, context: {cluster: local, namespace: default, user: user}}]
current-context: Default
`

// writePrivateKubeconfig writes cred/admin.kubeconfig. Unlike the published one, it refers to files in tls/.
func (s *server) writePrivateKubeconfig(address string) error {
	return writeFile(s.kubeconfig("admin"), fmt.Appendf(nil, privateKubeconfigFormat, address,
		s.path("tls/server-ca.crt"), s.path("tls/client-admin.crt"), s.path("tls/client-admin.key")))
}

// publishKubeconfig writes the administrator's kubeconfig. With write-kubeconfig, the usual path links to it.
func (s *server) publishKubeconfig(text []byte) error {
	path := s.config.last("write-kubeconfig")
	if path == "" || path == adminKubeconfig {
		return writeFile(adminKubeconfig, text)
	}

	if err := writeFile(path, text); err != nil {
		return err
	}
	if err := os.Remove(adminKubeconfig); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Symlink(path, adminKubeconfig)
}
