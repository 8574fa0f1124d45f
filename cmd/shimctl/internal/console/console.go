// Package console interacts with the operator: confirmations, progress lines and reasons for
// waiting.
package console

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"kineshim/internal/cli/termsafe"
)

// Console has shimctl's standard streams. Stdout and Stderr escape terminal control sequences.
type Console struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
}

// maxAnswer limits the length of a typed answer, in bytes.
const maxAnswer = 1024

// Confirm returns nil if the operator types the phrase. Without a terminal, stdin must contain
// exactly the phrase.
func (c *Console) Confirm(ctx context.Context, phrase string) error {
	fmt.Fprintf(c.Stdout, "To continue, type: %s\n> ", phrase)
	type answer struct {
		line string
		err  error
	}
	answers := make(chan answer, 1)
	// A read from a terminal can't be interrupted. If ctx is canceled first, this goroutine runs until
	// the process exits.
	go func() {
		line, err := bufio.NewReader(io.LimitReader(c.Stdin, maxAnswer)).ReadString('\n')
		answers <- answer{line, err}
	}()
	var got answer
	select {
	case <-ctx.Done():
		fmt.Fprintln(c.Stdout)
		return errors.New("interrupted; nothing has changed")
	case got = <-answers:
	}
	if !termsafe.IsTerminal(c.Stdin) {
		fmt.Fprintln(c.Stdout) // on a terminal, the operator has already typed the newline
	}
	switch {
	case strings.TrimSpace(got.line) == phrase:
		return nil
	case got.line == "" && !termsafe.IsTerminal(c.Stdin):
		return fmt.Errorf("confirmation required: type %q in a terminal, or pass that line on stdin; nothing has changed",
			phrase)
	case got.err != nil && !errors.Is(got.err, io.EOF):
		return fmt.Errorf("read the confirmation: %w; nothing has changed", got.err)
	default:
		return fmt.Errorf("the confirmation did not match %q; nothing has changed", phrase)
	}
}
