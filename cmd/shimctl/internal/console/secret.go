package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/term"

	"kineshim/internal/cli/termsafe"
)

// maxSecret limits the length of a secret from a pipe, in bytes.
const maxSecret = 4 << 10

// Secret asks for a line, and doesn't show it. Without a terminal, it reads the next line of stdin.
func (c *Console) Secret(ctx context.Context, prompt string) ([]byte, error) {
	read := func() ([]byte, error) { return readLine(c.Stdin) }
	if f, ok := c.Stdin.(*os.File); ok && termsafe.IsTerminal(f) {
		fd := int(f.Fd())
		state, err := term.GetState(fd)
		if err != nil {
			return nil, err
		}
		defer term.Restore(fd, state) // after an interruption, the echo would stay off

		fmt.Fprintf(c.Stderr, "%s (not shown): ", prompt)
		defer fmt.Fprintln(c.Stderr)
		read = func() ([]byte, error) { return term.ReadPassword(fd) }
	}

	var line []byte
	done := make(chan error, 1)
	go func() { // after an interruption, it exits with the process
		var err error
		line, err = read()
		done <- err
	}()
	select {
	case <-ctx.Done():
		return nil, errors.New("interrupted")
	case err := <-done:
		return line, err
	}
}

// readLine doesn't read ahead, so that the next call gets the next line.
func readLine(r io.Reader) (line []byte, _ error) {
	for len(line) < maxSecret {
		var b [1]byte
		_, err := io.ReadFull(r, b[:])
		if errors.Is(err, io.EOF) || b[0] == '\n' {
			return line, nil
		}
		if err != nil {
			return nil, err
		}
		line = append(line, b[0])
	}
	return nil, fmt.Errorf("a line is limited to %d bytes", maxSecret)
}
