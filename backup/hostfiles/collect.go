package hostfiles

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"kineshim/internal/fsutil"
	"kineshim/k3s/k3sconfig"
)

const (
	registriesFile = "/etc/rancher/k3s/registries.yaml"
	volumesFile    = "/etc/kineshim-volumes.conf"

	// A copy is sent as one message, and is part of every config object.
	maxFileBytes = 64 << 10
	maxCopyBytes = 512 << 10
)

// kubeconfigKey finds the administrator's key in k3s.yaml. Unlike a comparison of paths, that also
// covers a hard link, a linked directory, a bind mount and a copy.
var kubeconfigKey = regexp.MustCompile(`(?m)^[^#\n]*client-key-data["']?\s*:`)

// unfitError is why a file is skipped.
type unfitError string

func (e unfitError) Error() string { return string(e) }

// Collect copies the files of the system below root. Nothing that the daemon can change decides which.
// A file that can't be read is an error, so that a failing disk doesn't replace a complete copy.
func Collect(root string) (Copy, error) {
	k3sFiles, err := k3sconfig.OperatorFiles(root)
	if err != nil {
		return Copy{}, fmt.Errorf("list k3s's configuration files: %w", err)
	}

	c := Copy{Files: map[string][]byte{}, Skipped: map[string]string{}}
	freeBytes := maxCopyBytes
	for _, path := range append([]string{registriesFile, volumesFile}, k3sFiles...) {
		content, err := read(filepath.Join(root, path))
		name := strings.ToValidUTF8(path, "\uFFFD") // for JSON

		var unfit unfitError
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case errors.As(err, &unfit):
			c.Skipped[name] = unfit.Error()
		case err != nil:
			return Copy{}, err
		case len(content) > freeBytes:
			c.Skipped[name] = fmt.Sprintf("the files exceed %d KiB in total", maxCopyBytes>>10)
		default:
			c.Files[name] = content
			freeBytes -= len(content)
		}
	}
	return c, nil
}

// read returns an unfitError for a file that must not be copied.
func read(path string) ([]byte, error) {
	f, err := openRegular(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read

	content, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	switch {
	case err != nil:
		return nil, err
	case len(content) > maxFileBytes:
		return nil, unfitError(fmt.Sprintf("it is larger than %d KiB", maxFileBytes>>10))
	case kubeconfigKey.Match(content):
		return nil, unfitError("it is a kubeconfig")
	}
	return content, nil
}

func openRegular(path string) (*os.File, error) {
	named, err := os.Lstat(path)
	switch {
	case err != nil:
		return nil, err
	case named.Mode()&fs.ModeSymlink != 0:
		return nil, unfitError("it is a symbolic link")
	case !named.Mode().IsRegular():
		return nil, unfitError("it is not a regular file")
	}

	f, err := fsutil.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	opened, err := f.Stat()
	if err == nil && !os.SameFile(named, opened) {
		err = fmt.Errorf("%s was replaced while it was being read: try again", path)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
