package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"go.yaml.in/yaml/v4"
)

const (
	// maxFileBytes is about 100 times the size of a configuration that uses every key.
	maxFileBytes = 1 << 20
	// pipeTimeout limits the wait for a configuration that comes from a pipe or a terminal.
	pipeTimeout = 3 * time.Second
	// maxKeys and maxNodes limit a mapping and the whole document, because the YAML library
	// compares each key with every other one. PostgreSQL has about 400 settings.
	maxKeys, maxNodes = 500, 10_000
)

// Read returns the content of a configuration file. It refuses oversized files, and doesn't hang on
// devices or pipes.
func Read(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO without a writer would block
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	defer f.Close()
	stream := f.SetReadDeadline(time.Now().Add(pipeTimeout)) == nil // regular files have no deadlines
	b, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, fmt.Errorf("%s is a pipe or a device, and its input didn't end within %v: use a regular file",
			path, pipeTimeout)
	case err != nil:
		return nil, fmt.Errorf("read configuration: %w", err)
	case len(b) > maxFileBytes:
		return nil, fmt.Errorf("%s is larger than %d MiB, the limit for a configuration: is it the right file?",
			path, maxFileBytes>>20)
	case len(b) == 0 && stream:
		return nil, fmt.Errorf("%s is a pipe or a device without input: use a regular file", path)
	}
	return b, nil
}

// checkSize refuses a document with too many keys or values.
func checkSize(doc *yaml.Node) error {
	nodes := []*yaml.Node{doc}
	for i := 0; i < len(nodes); i++ {
		n := nodes[i]
		if n.Kind == yaml.MappingNode && len(n.Content) > 2*maxKeys {
			return fmt.Errorf("line %d: more than %d keys in one section: is it the right file?", n.Line, maxKeys)
		}
		if nodes = append(nodes, n.Content...); len(nodes) > maxNodes {
			return fmt.Errorf("more than %d keys and values: is it the right file?", maxNodes)
		}
	}
	return nil
}
