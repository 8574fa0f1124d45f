package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"kineshim/testkit/wait"
)

const (
	prompt    = "$ "
	pollEvery = 5 * time.Millisecond
)

type line struct {
	at   time.Time
	text string
}

func (l line) isCommand() bool { return strings.HasPrefix(l.text, prompt) }

// A terminal is a writer that remembers when each line was complete.
type terminal struct {
	mu       sync.Mutex
	complete []line
	partial  string
}

func (t *terminal) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	texts := strings.Split(t.partial+string(p), "\n")
	last := len(texts) - 1
	for _, text := range texts[:last] {
		t.complete = append(t.complete, line{at: time.Now(), text: text})
	}
	t.partial = texts[last]
	return len(p), nil
}

func (t *terminal) lines() []line {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.complete)
}

// find searches the last command's output, newest line first, and returns the pattern's last group.
func (t *terminal) find(pattern string) (string, bool) {
	re := regexp.MustCompile(pattern)
	for _, l := range slices.Backward(t.lines()) {
		if l.isCommand() {
			break
		}
		if m := re.FindStringSubmatch(l.text); m != nil {
			return m[len(m)-1], true
		}
	}
	return "", false
}

// await repeats find until it succeeds.
func (t *terminal) await(ctx context.Context, pattern string) (string, error) {
	for {
		if match, found := t.find(pattern); found {
			return match, nil
		}
		if !wait.For(ctx, pollEvery) {
			return "", fmt.Errorf("wait for a line that matches %q: %w", pattern, context.Cause(ctx))
		}
	}
}

func transcript(lines []line) string {
	var b strings.Builder
	for _, l := range lines {
		b.WriteString(l.text + "\n")
	}
	return b.String()
}
