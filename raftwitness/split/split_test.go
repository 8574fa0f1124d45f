package split

import (
	"os"
	"path/filepath"
	"testing"
)

var pair = Pair{Own: "a-1", Other: "b-1"}

func open(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestStore_LastsUntilCleared(t *testing.T) {
	dir := t.TempDir()
	if added, err := open(t, dir).Add(pair); !added || err != nil {
		t.Fatalf("Add() = %v, %v", added, err)
	}

	s := open(t, dir)
	if !s.Has(pair) || s.Has(Pair{Own: "a-2", Other: "b-1"}) {
		t.Error("after a restart, the store doesn't have exactly that pair")
	}

	if err := s.Clear(); err != nil || s.Any() || open(t, dir).Any() {
		t.Errorf("Clear() = %v, and the split is still known", err)
	}
}

func TestStore_DamagedFileStillShowsASplit(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, file), make([]byte, 40), 0o600); err != nil {
		t.Fatal(err)
	}

	if s, err := Open(dir); err == nil || !s.Any() {
		t.Errorf("Open() = %v, Any() = %v; want an error and a split", err, s.Any())
	}
}

func TestStore_RetriesAFailedWrite(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "missing")
	s := open(t, dir)
	if _, err := s.Add(pair); err == nil || !s.Has(pair) {
		t.Fatalf("Add() = %v, Has() = %v; want an error and the pair", err, s.Has(pair))
	}

	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if added, err := s.Add(pair); added || err != nil || !open(t, dir).Has(pair) {
		t.Errorf("Add() = %v, %v; want the known pair to be written", added, err)
	}
}
