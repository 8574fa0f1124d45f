package main

import (
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"kineshim/internal/cli/termsafe"
)

// terminalSize returns the columns and rows of a terminal; 0 if they aren't known.
func terminalSize(out io.Writer) (columns, rows int) {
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

// fit drops the last lines if the text, with long lines wrapped, is taller than the terminal.
// Otherwise the first line, which matters most, would scroll away.
func fit(text string, columns, rows int) string {
	if columns == 0 || rows == 0 {
		return text
	}
	const more = "...\n"
	used, short := 0, ""
	for line := range strings.Lines(text) {
		used += max(1, (utf8.RuneCountInString(strings.TrimSuffix(line, "\n"))+columns-1)/columns)
		if used > rows-1 { // the cursor is below the text
			return short + more
		}
		if used < rows-1 {
			short += line
		}
	}
	return text
}
