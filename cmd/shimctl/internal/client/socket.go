package client

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"kineshim/internal/config"
)

// serviceSocket returns the control socket of this machine's kineshim service. The path is never empty:
// with an error, it is DefaultSocket.
func serviceSocket() (string, error) { return configuredSocket(config.DefaultNodeFile, DefaultSocket) }

// configuredSocket returns the control socket of the server that file configures, or else fallback. The
// error is why an existing file couldn't be used.
func configuredSocket(file, fallback string) (string, error) {
	text, err := config.Read(file)
	if errors.Is(err, fs.ErrNotExist) {
		return fallback, nil
	}
	if err != nil {
		return fallback, err
	}

	node, err := config.ParseNode(file, text)
	if !filepath.IsAbs(node.ControlSocket) { // a mistake in another key must not hide a running daemon
		return fallback, err
	}
	if isMissing(node.ControlSocket) && exists(fallback) { // the daemon hasn't restarted since the file was edited
		return fallback, nil
	}
	return node.ControlSocket, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}
