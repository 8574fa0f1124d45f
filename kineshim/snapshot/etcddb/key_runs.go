package etcddb

import (
	"bufio"
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"kineshim/internal/fsutil"
)

const (
	// runBytes limits the keys that are sorted in memory; more are sorted in a temporary file.
	runBytes = 32 << 20
	// foundBytes is the approximate size of a found, excluding its key.
	foundBytes = 48
	// runBuffer is the size of a read from the temporary file.
	runBuffer = 64 << 10
)

// found is where a key's value is in the file. Of several for one key, the last one counts.
type found struct {
	key     string
	at      int64
	length  int64
	deleted bool
}

// keyRuns sorts keys in limited memory: sorted runs go to a temporary file, and are merged whenever
// the keys are read.
type keyRuns struct {
	limit  int // bytes
	recent []found
	bytes  int
	file   *os.File // nil if all are in memory
	runs   []section
	size   int64 // of the file
}

// section is a run in the file.
type section struct{ at, length int64 }

func (k *keyRuns) add(f found) error {
	k.recent = append(k.recent, f)
	if k.bytes += len(f.key) + foundBytes; k.bytes < k.limit {
		return nil
	}
	k.tidy()
	if k.bytes < k.limit/2 { // most were replaced by later ones
		return nil
	}
	return k.spill()
}

// tidy sorts the recent keys and drops those that later ones have replaced.
func (k *keyRuns) tidy() {
	slices.SortStableFunc(k.recent, func(a, b found) int { return strings.Compare(a.key, b.key) })
	last, size := 0, 0
	for i, f := range k.recent {
		if i+1 < len(k.recent) && k.recent[i+1].key == f.key {
			continue
		}
		k.recent[last] = f
		last++
		size += len(f.key) + foundBytes
	}
	clear(k.recent[last:])
	k.recent, k.bytes = k.recent[:last], size
}

// spill writes the recent keys to the file as a run.
func (k *keyRuns) spill() error {
	if k.file == nil {
		f, err := fsutil.TempFile("")
		if err != nil {
			return err
		}
		k.file = f
	}
	run := section{at: k.size}
	w := bufio.NewWriterSize(io.NewOffsetWriter(k.file, k.size), runBuffer)
	var b []byte
	for _, f := range k.recent {
		at := f.at
		if f.deleted {
			at = 0 // offset 0 holds only the file's meta page
		}
		b = binary.AppendUvarint(b[:0], uint64(len(f.key)))
		b = append(b, f.key...)
		b = binary.AppendUvarint(b, uint64(at))
		b = binary.AppendUvarint(b, uint64(f.length))
		if _, err := w.Write(b); err != nil {
			return sortError(err)
		}
		k.size += int64(len(b))
	}
	if err := w.Flush(); err != nil {
		return sortError(err)
	}
	run.length = k.size - run.at
	k.runs = append(k.runs, run)
	clear(k.recent)
	k.recent, k.bytes = k.recent[:0], 0
	return nil
}

func sortError(err error) error {
	return fmt.Errorf("sort the keys in a temporary file: %w; set TMPDIR to a directory with more free space", err)
}

func (k *keyRuns) close() error {
	if k.file == nil {
		return nil
	}
	return k.file.Close()
}

// each calls f with all keys that exist, in ascending order. Call tidy first.
func (k *keyRuns) each(f func(found) error) error {
	var m merge
	for i, run := range k.runs {
		from := bufio.NewReaderSize(io.NewSectionReader(k.file, run.at, run.length), runBuffer)
		if err := m.start(&source{order: i, next: func() (found, error) { return readFound(from) }}); err != nil {
			return err
		}
	}
	left := k.recent
	err := m.start(&source{order: len(k.runs), next: func() (found, error) {
		if len(left) == 0 {
			return found{}, io.EOF
		}
		one := left[0]
		left = left[1:]
		return one, nil
	}})
	if err != nil {
		return err
	}
	for len(m) > 0 {
		newest, err := m.take()
		if err != nil {
			return err
		}
		if newest.deleted {
			continue
		}
		if err := f(newest); err != nil {
			return err
		}
	}
	return nil
}

func readFound(from *bufio.Reader) (found, error) {
	n, err := binary.ReadUvarint(from)
	if err != nil {
		return found{}, err // io.EOF at the run's end
	}
	key := make([]byte, n)
	if _, err := io.ReadFull(from, key); err != nil {
		return found{}, fmt.Errorf("read the sorted keys: %w", err)
	}
	at, err := binary.ReadUvarint(from)
	if err != nil {
		return found{}, fmt.Errorf("read the sorted keys: %w", err)
	}
	length, err := binary.ReadUvarint(from)
	if err != nil {
		return found{}, fmt.Errorf("read the sorted keys: %w", err)
	}
	return found{key: string(key), at: int64(at), length: int64(length), deleted: at == 0}, nil
}

// source is a run that is being merged.
type source struct {
	head  found
	order int // a later run's keys replace those of earlier ones
	next  func() (found, error)
}

// merge is a heap: the smallest key comes first, and of equal ones the newest.
type merge []*source

func (m merge) Len() int      { return len(m) }
func (m merge) Swap(i, j int) { m[i], m[j] = m[j], m[i] }
func (m merge) Less(i, j int) bool {
	return cmp.Or(strings.Compare(m[i].head.key, m[j].head.key), cmp.Compare(m[j].order, m[i].order)) < 0
}
func (m *merge) Push(s any) { *m = append(*m, s.(*source)) }
func (m *merge) Pop() any {
	last := (*m)[len(*m)-1]
	*m = (*m)[:len(*m)-1]
	return last
}

func (m *merge) start(s *source) error {
	head, err := s.next()
	if errors.Is(err, io.EOF) {
		return nil
	}
	s.head = head
	heap.Push(m, s)
	return err
}

// take returns the smallest key, from its newest run.
func (m *merge) take() (found, error) {
	newest := (*m)[0].head
	for len(*m) > 0 && (*m)[0].head.key == newest.key {
		head, err := (*m)[0].next()
		switch {
		case errors.Is(err, io.EOF):
			heap.Pop(m)
		case err != nil:
			return found{}, err
		default:
			(*m)[0].head = head
			heap.Fix(m, 0)
		}
	}
	return newest, nil
}
