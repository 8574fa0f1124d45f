package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Replacement replaces a text in a source file. The text must be there exactly once.
type Replacement struct{ File, Old, New string }

// errMissing means that a replacement no longer matches the sources.
var errMissing = errors.New("the text to replace does not occur exactly once")

// Overlay writes changed copies of sources below root into dir, and the file for go build -overlay,
// whose path it returns. The sources stay as they are.
func Overlay(root, dir string, replacements ...Replacement) (string, error) {
	replace := map[string]string{}
	for _, r := range replacements {
		from := filepath.Join(root, r.File)
		current := from
		if before := replace[from]; before != "" {
			current = before
		}
		b, err := os.ReadFile(current)
		if err != nil {
			return "", err
		}
		if n := strings.Count(string(b), r.Old); n != 1 {
			return "", fmt.Errorf("%s: %w, but %d times:\n%s", from, errMissing, n, r.Old)
		}
		to := filepath.Join(dir, strings.ReplaceAll(r.File, "/", "_"))
		if err := os.WriteFile(to, []byte(strings.Replace(string(b), r.Old, r.New, 1)), 0o644); err != nil {
			return "", err
		}
		replace[from] = to
	}
	b, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, b, 0o644)
}
