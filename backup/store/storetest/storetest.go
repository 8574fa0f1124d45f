// Package storetest has the tests that every store must pass, and servers to run them against. It
// imports no implementation, so every package's tests can use it.
package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/sync/errgroup"

	"kineshim/backup/store"
)

// largeSize needs two parts on S3, and two syncs in a file system.
const largeSize = 17<<20 + 1

// Run tests the contract. open returns a store for a name, at the same place for the same name, and
// empty at first.
func Run(t *testing.T, open func(t *testing.T, name string) store.Store) {
	start := func(t *testing.T, name string) store.Store {
		s := open(t, name)
		t.Cleanup(func() { Check(t, s.Close()) })
		Put(t, s, store.Marker, "{}")
		return s
	}
	for name, test := range map[string]func(*testing.T, store.Store){
		"RoundTrip": roundTrip, "Large": large, "Delete": deletion, "FailedPut": failedPut,
		"InvalidNames": invalidNames, "Canceled": canceled, "Concurrent": concurrent, "ListAfter": listAfter,
		"Volumes": volumes,
	} {
		t.Run(name, func(t *testing.T) { test(t, start(t, name)) })
	}
	t.Run("NotSetUp", func(t *testing.T) {
		s := open(t, "NotSetUp")
		defer s.Close()
		wantMissing(t, s, store.Marker)
	})
	t.Run("Sibling", func(t *testing.T) {
		s, sibling := start(t, "cluster-7"), start(t, "cluster-70")
		Put(t, sibling, "a/b", "x")
		WantList(t, s, nil)
	})
}

// Check fails the test if there is an error.
func Check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// WantError fails the test unless the error contains the text.
func WantError(t testing.TB, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got error %v, want one with %q", err, text)
	}
}

// Put stores an object.
func Put(t testing.TB, s store.Store, name, content string) {
	t.Helper()
	Check(t, s.Put(t.Context(), name, strings.NewReader(content), int64(len(content))))
}

// WantContent checks an object.
func WantContent(t testing.TB, s store.Store, name, want string) {
	t.Helper()
	r, err := s.Get(t.Context(), name)
	Check(t, err)
	defer r.Close()
	got, err := io.ReadAll(r)
	Check(t, err)
	if string(got) != want {
		t.Fatalf("%s has %d bytes %.20q, want %d bytes %.20q", name, len(got), got, len(want), want)
	}
}

// WantList checks the names and sizes of all objects except the marker.
func WantList(t testing.TB, s store.Store, want map[string]int64) {
	t.Helper()
	objects, err := s.List(t.Context())
	Check(t, err)
	got := map[string]int64{}
	for _, o := range objects {
		got[o.Name] = o.Size
	}
	delete(got, store.Marker)
	if !maps.Equal(got, want) || len(objects) != len(want)+1 {
		t.Fatalf("listed %v, want the marker and %v", objects, want)
	}
}

func wantMissing(t *testing.T, s store.Store, name string) {
	t.Helper()
	if _, err := s.Get(t.Context(), name); !errors.Is(err, store.ErrNotFound) {
		t.Fatalf("Get(%q) returned %v, want ErrNotFound", name, err)
	}
}

func roundTrip(t *testing.T, s store.Store) {
	want := map[string]int64{}
	for name, content := range map[string]string{"top": "1", "a/empty": "", "a/b": "22", "a b/ü+%20=&.age": "333"} {
		Put(t, s, name, content)
		Put(t, s, name, content) // as after a timeout
		WantContent(t, s, name, content)
		want[name] = int64(len(content))
	}
	WantList(t, s, want)
	wantMissing(t, s, "a/other")
	wantMissing(t, s, "other/b")
}

func large(t *testing.T, s store.Store) {
	content := make([]byte, largeSize)
	_, err := rand.NewChaCha8([32]byte{}).Read(content)
	Check(t, err)
	Check(t, s.Put(t.Context(), "a/large", bytes.NewReader(content), largeSize))
	WantContent(t, s, "a/large", string(content))

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r, err := s.Get(ctx, "a/large")
	Check(t, err)
	defer r.Close()
	_, err = iotest.OneByteReader(r).Read(content)
	Check(t, err)
	cancel()
	if _, err := io.Copy(io.Discard, r); !errors.Is(err, context.Canceled) {
		t.Fatalf("reading after the cancellation returned %v", err)
	}
	WantList(t, s, map[string]int64{"a/large": largeSize})
}

func listAfter(t *testing.T, s store.Store) {
	for _, name := range []string{"a/1", "a/3", "a/4", "b/1"} {
		Put(t, s, name, "x")
	}
	objects, err := s.ListAfter(t.Context(), "a/2")
	Check(t, err)
	for _, name := range []string{"a/3", "a/4"} {
		if !slices.Contains(objects, store.Object{Name: name, Size: 1}) {
			t.Errorf("listed %v, without %s", objects, name)
		}
	}
	_, err = s.ListAfter(t.Context(), "missing/1")
	Check(t, err)
}

func volumes(t *testing.T, s store.Store) {
	tree := s.(store.Tree)
	for _, name := range []string{"a/1", "volumes/c/config", "volumes/c/data/00/1", "volumes2/1", "z"} {
		Put(t, s, name, "01234")
	}
	WantList(t, s, map[string]int64{"a/1": 5, "volumes2/1": 5, "z": 5})
	for folder, want := range map[string][]store.Object{
		"volumes":   {{Name: "volumes/c/"}},
		"volumes/c": {{Name: "volumes/c/config", Size: 5}, {Name: "volumes/c/data/"}},
		"volumes/d": nil,
	} {
		got, err := tree.ListFolder(t.Context(), folder)
		Check(t, err)
		slices.SortFunc(got, func(a, b store.Object) int { return strings.Compare(a.Name, b.Name) })
		if !slices.Equal(got, want) {
			t.Errorf("%s has %v, want %v", folder, got, want)
		}
	}
	for offset := range 7 {
		for length := 1; length < 7; length++ {
			got, err := tree.GetRange(t.Context(), "volumes/c/data/00/1", int64(offset), length)
			fits := offset+length <= 5
			if fits != (err == nil) || fits && string(got) != "01234"[offset:offset+length] {
				t.Errorf("%d bytes at %d: got %q, %v", length, offset, got, err)
			}
		}
	}
	if _, err := tree.GetRange(t.Context(), "volumes/c/none", 0, 1); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("a missing object: got %v", err)
	}
}

func deletion(t *testing.T, s store.Store) {
	Put(t, s, "a/1", "x")
	Put(t, s, "a/2", "x")
	for _, name := range []string{"a/1", "a/1", "other/1"} {
		Check(t, s.Delete(t.Context(), name))
	}
	wantMissing(t, s, "a/1")
	WantList(t, s, map[string]int64{"a/2": 1})
}

func failedPut(t *testing.T, s store.Store) {
	for _, size := range []int64{100, largeSize} {
		if s.Put(t.Context(), "a/short", bytes.NewReader(make([]byte, size-1)), size) == nil {
			t.Fatalf("Put accepted content that is shorter than %d bytes", size)
		}
	}
	wantMissing(t, s, "a/short")
	WantList(t, s, nil)
}

// calls returns the errors of the methods that take a name.
func calls(ctx context.Context, s store.Store, name string) []error {
	_, err := s.Get(ctx, name)
	return []error{err, s.Put(ctx, name, strings.NewReader("x"), 1), s.Delete(ctx, name)}
}

func invalidNames(t *testing.T, s store.Store) {
	for _, name := range []string{"", ".", "../x", "/x", "a/", "a/b/c", "volumes/../../x"} {
		for _, err := range calls(t.Context(), s, name) {
			WantError(t, err, "not a valid object name")
		}
	}
}

func canceled(t *testing.T, s store.Store) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.List(ctx)
	for i, err := range append(calls(ctx, s, "a/b"), err) {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("call %d returned %v", i, err)
		}
	}
	WantList(t, s, nil)
}

func concurrent(t *testing.T, s store.Store) {
	var group errgroup.Group
	want := map[string]int64{}
	for i := range 12 {
		name := fmt.Sprint("a/", i)
		want[name] = int64(i)
		group.Go(func() error { return s.Put(t.Context(), name, bytes.NewReader(make([]byte, i)), int64(i)) })
	}
	Check(t, group.Wait())
	WantList(t, s, want)
}
