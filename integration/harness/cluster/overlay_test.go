package cluster

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestOverlay_ReplacesOnlyText(t *testing.T) {
	root, dir := t.TempDir(), t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, "p"), 0o755); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(root, "p", "a.go")
	if err := os.WriteFile(file, []byte("one two three\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	path, err := Overlay(root, dir, Replacement{"p/a.go", "two", "2"}, Replacement{"p/a.go", "three", "3"})
	if err != nil {
		t.Fatal(err)
	}
	var overlay struct{ Replace map[string]string }
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(b, &overlay); err != nil {
		t.Fatal(err)
	}
	changed, err := os.ReadFile(overlay.Replace[file])
	if err != nil || string(changed) != "one 2 3\n" {
		t.Errorf("%q, %v", changed, err)
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "one two three\n" {
		t.Errorf("the source itself is %q, %v", b, err)
	}
}

func TestOverlay_RequiresExactlyOneMatch(t *testing.T) {
	root := t.TempDir()
	if err := os.WriteFile(filepath.Join(root, "a.go"), []byte("one two two\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, old := range []string{"two", "three"} {
		_, err := Overlay(root, t.TempDir(), Replacement{"a.go", old, "x"})
		if !errors.Is(err, errMissing) {
			t.Errorf("%s: %v", old, err)
		}
	}
}
