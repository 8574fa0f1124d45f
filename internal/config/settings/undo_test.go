package settings

import (
	"errors"
	"os"
	"regexp"
	"testing"
)

func TestUndo_BringsBackSectionsWithTheirSecrets(t *testing.T) {
	s := newSite(t)
	change := func(on string, c Change) error {
		_, _, err := s.members[on].Change(t.Context(), c)
		return err
	}
	secret := func(on string) string {
		path := regexp.MustCompile(`/\S+\.secret`).FindString(s.members[on].Store.Snapshot().Text())
		content, _ := os.ReadFile(path) // "" if the section is unset
		return string(content)
	}
	set := func(key string) Change {
		return Change{YAML: []byte("backup_key_file: /key"), Files: map[string][]byte{"/key": []byte(key)}}
	}
	undo, unset := Change{Undo: true}, Change{Unset: []string{"backup_key_file"}}
	for i, step := range []struct {
		on             string
		change         Change
		refuses, fails bool
		want           string
	}{
		{on: "b", change: undo, fails: true},
		{on: "a", change: set("one"), want: "one"},
		{on: "b", change: unset},
		{on: "b", change: set("invalid"), refuses: true, fails: true},
		{on: "b", change: undo, want: "one"},
		{on: "b", change: undo},
		{on: "a", change: set("two"), want: "two"},
		{on: "b", change: undo, fails: true, want: "two"}, // it would revert the other server's change too
	} {
		s.start("b", s.members["b"].dir)
		if s.members["b"].Store.prune(); step.refuses {
			s.members["b"].refusal = errors.New("invalid")
		}
		if err := change(step.on, step.change); (err != nil) != step.fails || secret("a") != step.want ||
			secret("b") != step.want {
			t.Fatalf("step %d: %v; the servers have %q and %q", i, err, secret("a"), secret("b"))
		}
	}
}
