package alarm

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

func script(t *testing.T, text string) (command, string) {
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, "tell")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text), 0o700); err != nil {
		t.Fatal(err)
	}
	return command{path, dir, "it's $(one) argument"}, dir
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(b))
}

func TestCommand_PassesMessageAsText(t *testing.T) {
	c, dir := script(t,
		`cat >"$1/in"; echo "$2" >"$1/argument"; echo "$KINESHIM_ALARM $KINESHIM_STATE $KINESHIM_HEADLINE" >"$1/env"`)
	if err := c.send(t.Context(), hostile()); err != nil {
		t.Fatal(err)
	}
	var got Message
	if err := json.Unmarshal([]byte(read(t, dir+"/in")), &got); err != nil || got.Text != hostile().Text ||
		!got.Since.Equal(anyTime) {
		t.Errorf("%v: %+v", err, got)
	}
	if got := read(t, dir+"/argument"); got != c[2] {
		t.Errorf("argument %q", got)
	}
	if got, want := read(t, dir+"/env"), "nobody_serves wrong "+hostile().Headline; got != want {
		t.Errorf("environment %q, want %q", got, want)
	}
}

// No child process survives, whether the command succeeds, fails or hangs.
func TestCommand_KillsChildren(t *testing.T) {
	for ends, want := range map[string]string{
		"exit 0": "", "echo no such number; exit 3": "exit status 3: no such number", "sleep 100": "was killed",
	} {
		c, dir := script(t, `sleep 100 & echo $! >"$1/child"; `+ends)
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		err := c.send(ctx, hostile())
		cancel()
		if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", ends, err, want)
		}
		child, err := strconv.Atoi(read(t, dir+"/child"))
		if err != nil {
			t.Fatal(err)
		}
		for end := time.Now().Add(5 * time.Second); !gone(child); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%s: the child %d still runs", ends, child)
			}
		}
	}
}

// gone reports whether the process has exited, even if it hasn't been reaped yet.
func gone(pid int) bool {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) || strings.Contains(string(stat), ") Z ")
}
