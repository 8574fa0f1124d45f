package main

import (
	"errors"
	"io/fs"
	"os"
)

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
