// Package sample has the tests of the project on which the release check is tested.
package sample

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

func TestFirst(t *testing.T) { act(t) }

func TestRows(t *testing.T) {
	t.Run("row1", act)
	t.Run("row10", act)
	if os.Getenv("FAULT") == "TestRows/row1=cleanup" {
		t.Error("left behind")
	}
}

func TestLast(t *testing.T) { act(t) }

func TestCost(t *testing.T) { t.Skip("a measurement") }

// act records that the test has started, and then does what FAULT says.
func act(t *testing.T) {
	journal, err := os.OpenFile(os.Getenv("JOURNAL"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer journal.Close()
	fmt.Fprintln(journal, t.Name())

	switch strings.TrimPrefix(os.Getenv("FAULT"), t.Name()+"=") {
	case "fail":
		t.Error("an acknowledged write is lost")
	case "panic":
		panic("a bug")
	case "exit":
		os.Exit(3)
	case "hang":
		time.Sleep(5 * time.Minute)
	case "skip":
		t.Skip("needs the program restic")
	case "skip-subtest":
		t.Run("sub", func(t *testing.T) { t.Skip("needs the program restic") })
	case "kernel":
		t.Skip("needs a newer kernel")
	case "fuzz":
		if err := os.MkdirAll("testdata/fuzz/FuzzSample", 0o755); err != nil {
			t.Fatal(err)
		}
		t.Error("saved the failing input:", os.WriteFile("testdata/fuzz/FuzzSample/input", nil, 0o644))
	case "edit":
		if err := os.WriteFile("go.mod", nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
