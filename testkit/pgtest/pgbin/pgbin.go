// Package pgbin finds PostgreSQL's programs for tests, including those that start no server.
package pgbin

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"kineshim/postgres/pgexec"
	"kineshim/testkit/testenv"
)

const findTimeout = 30 * time.Second

// Dir returns the directory of the programs that kineshim would run.
var Dir = sync.OnceValues(func() (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), findTimeout)
	defer cancel()
	found, err := pgexec.FindPrograms(ctx, "", "/nonexistent")
	if err != nil {
		return "", fmt.Errorf("find PostgreSQL (make setup installs it): %w", err)
	}
	return found.Dir, nil
})

// Require skips the test if PostgreSQL isn't installed.
func Require(t testing.TB) {
	t.Helper()
	if _, err := Dir(); err != nil {
		testenv.Lacks(t, "PostgreSQL: %v", err)
	}
}
