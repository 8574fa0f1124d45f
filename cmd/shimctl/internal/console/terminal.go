package console

import (
	"io"
	"os"

	"golang.org/x/sys/unix"

	"kineshim/internal/cli/termsafe"
)

// TerminalSize returns the columns and rows of a terminal; 0 if they aren't known.
func TerminalSize(out io.Writer) (columns, rows int) {
	f, ok := termsafe.Raw(out).(*os.File)
	if !ok {
		return 0, 0
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, 0
	}
	return int(size.Col), int(size.Row)
}
