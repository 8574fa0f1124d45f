package testenv

import (
	"flag"
	"fmt"
	"os"
	"strings"
)

// ShortenFileLog removes repetitions from the list of opened files that go test keeps for its cache.
// A simulation opens the same files a million times, and go test resolves each line twice. Call it from
// TestMain, after the tests.
func ShortenFileLog() {
	path := flag.Lookup("test.testlogfile").Value.String()
	if path == "" { // the result isn't cached
		return
	}

	if err := shorten(path); err != nil {
		fmt.Fprintln(os.Stderr, "shorten go test's list of files:", err)
		os.Exit(1)
	}
}

func shorten(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(withoutRepetitions(string(content))), 0o666)
}

// withoutRepetitions keeps each line once between two changes of the working directory.
func withoutRepetitions(log string) string {
	var kept strings.Builder
	seen := map[string]bool{}
	for line := range strings.Lines(log) {
		if strings.HasPrefix(line, "chdir ") {
			clear(seen)
		}
		if !seen[line] {
			seen[line] = true
			kept.WriteString(line)
		}
	}
	return kept.String()
}
