package oracle

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// minimizeTimeout limits the time spent reducing a failure.
	minimizeTimeout = 90 * time.Second
	// foundDir has the reduced failures, by test. They are replayed with the other files of
	// testdata.
	foundDir = "testdata/found"
)

// minimal reduces a sequence to the operations that make two fresh systems differ, and returns the
// difference. If there is none to begin with, it returns nil.
func minimal(ops []Op, fresh func() (*pair, error)) ([]Op, error) {
	deadline := time.Now().Add(minimizeTimeout)
	why := differs(ops, fresh)
	if why == nil {
		return nil, nil
	}
	try := func(candidate []Op) bool {
		if time.Now().After(deadline) {
			return false
		}
		err := differs(candidate, fresh)
		if err != nil {
			ops, why = candidate, err
		}
		return err != nil
	}
	for size := (len(ops) + 1) / 2; size >= 1; size /= 2 {
		for at := 0; at < len(ops); {
			if !try(slices.Delete(slices.Clone(ops), at, min(at+size, len(ops)))) {
				at += size
			}
		}
	}
	return ops, why
}

// differs runs a sequence on a fresh pair, and returns how the two systems differ.
func differs(ops []Op, fresh func() (*pair, error)) error {
	p, err := fresh()
	if err != nil {
		return nil // inconclusive
	}
	err = p.execute(ops)
	_ = p.close() // the next is another one
	if d := (*difference)(nil); errors.As(err, &d) {
		return err
	}
	return nil
}

// keep saves a failure in a file that later runs replay.
func keep(test string, ops []Op, why error) (string, error) {
	if err := os.MkdirAll(foundDir, 0o755); err != nil {
		return "", err
	}
	path := filepath.Join(foundDir, strings.NewReplacer("/", "-", " ", "-").Replace(test)+".jsonl")
	comment := "# " + strings.ReplaceAll(strings.TrimSpace(why.Error()), "\n", "\n# ") + "\n"
	if err := os.WriteFile(path, []byte(comment+lines(ops)), 0o644); err != nil {
		return "", fmt.Errorf("keep a failure: %w", err)
	}
	return path, nil
}
