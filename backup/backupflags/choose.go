package backupflags

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/process/service"
)

// Choose returns the moment with a history, if the backup leaves a choice. It asks on a terminal.
// Elsewhere, the error has a command for each choice.
func Choose(
	ctx context.Context, a *archive.Archive, m catalog.Moment, stdin io.Reader, prompt io.Writer,
) (catalog.Moment, error) {
	c, err := a.List(ctx)
	if err != nil {
		return m, err
	}
	_, err = c.Bases(m)
	choice, ok := errors.AsType[*catalog.AmbiguousError](err)
	switch {
	case !ok: // reading the moment reports other errors
		return m, nil
	case len(choice.Candidates) == 0:
		return m, err
	case !termsafe.IsTerminal(stdin):
		return m, fmt.Errorf("%w\nRun one of:%s", err, commands(os.Args, choice.Candidates))
	}
	m.History, err = ask(ctx, choice, stdin, prompt)
	return m, err
}

func commands(args []string, candidates []catalog.Candidate) string {
	var command, all strings.Builder
	for _, arg := range args {
		command.WriteString(service.ShellQuote(arg) + " ")
	}
	for _, c := range candidates {
		fmt.Fprintf(&all, "\n  %s--history %s", &command, c.History)
	}
	return all.String()
}

func ask(ctx context.Context, choice *catalog.AmbiguousError, stdin io.Reader, prompt io.Writer) (string, error) {
	fmt.Fprintf(prompt, "Which history do you mean? The choice is yours, because %s.\n", choice.Why)
	for n, c := range choice.Candidates {
		fmt.Fprintf(prompt, "  %d) %s\n     %s\n", n+1, c.History, c.Description)
	}
	for _, h := range choice.Unreadable {
		fmt.Fprintf(prompt, "     %s can't be read: check the folder's permissions\n", h)
	}
	fmt.Fprint(prompt, "Type its number: ")
	answer := make(chan string, 1)
	go func() { // a read from a terminal can't be interrupted, so this may last until the process exits
		line, _ := bufio.NewReader(stdin).ReadString('\n') // an error leaves no number
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case line := <-answer:
		if n, err := strconv.Atoi(line); err == nil && n >= 1 && n <= len(choice.Candidates) {
			return string(choice.Candidates[n-1].History), nil
		}
		return "", fmt.Errorf("%q is not one of the numbers", line)
	}
}
