// Package backuptest has a destination and a datastore in memory, for tests that simulate hours.
package backuptest

import (
	"bytes"
	"context"
	"io"
	"maps"
	"path"
	"slices"
	"sync"

	"kineshim/backup/store"
)

// Store is a store.Store in memory. Its zero value is empty.
type Store struct {
	mu       sync.Mutex
	objects  map[string][]byte
	archived []string
}

// Archive replaces the set of objects that are listed, but can't be read.
func (s *Store) Archive(names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.archived = names
}

// Set creates or replaces an object; nil deletes it. It returns the previous content.
func (s *Store) Set(name string, content []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.objects == nil {
		s.objects = map[string][]byte{}
	}
	old := s.objects[name]
	if s.objects[name] = content; content == nil {
		delete(s.objects, name)
	}
	return old
}

// Damage flips a bit at a share of an object's length, and returns the previous content.
func (s *Store) Damage(name string, share float64) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.objects[name]
	s.objects[name] = slices.Clone(old)
	s.objects[name][int(share*float64(len(old)-1))] ^= 1
	return old
}

// Put implements store.Store.
func (s *Store) Put(_ context.Context, name string, content io.ReaderAt, size int64) error {
	b, err := io.ReadAll(io.NewSectionReader(content, 0, size))
	if err == nil {
		s.Set(name, b)
	}
	return err
}

// Get implements store.Store.
func (s *Store) Get(_ context.Context, name string) (io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, ok := s.objects[name]
	if !ok {
		return nil, store.ErrNotFound
	}
	if slices.Contains(s.archived, name) {
		return nil, store.ErrArchived
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

// List implements store.Store.
func (s *Store) List(context.Context) (all []store.Object, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.objects)) {
		all = append(all, store.Object{
			Name: name, Size: int64(len(s.objects[name])), Archived: slices.Contains(s.archived, name),
		})
	}
	return all, nil
}

// ListAfter implements store.Store.
func (s *Store) ListAfter(ctx context.Context, name string) ([]store.Object, error) {
	all, err := s.List(ctx)
	return slices.DeleteFunc(all, func(o store.Object) bool {
		return o.Name <= name || path.Dir(o.Name) != path.Dir(name)
	}), err
}

// Delete implements store.Store.
func (s *Store) Delete(_ context.Context, name string) error {
	s.Set(name, nil)
	return nil
}

// Close implements store.Store.
func (*Store) Close() error { return nil }
