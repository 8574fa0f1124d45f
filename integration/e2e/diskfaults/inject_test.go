package diskfaults

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
)

// inject damages a file in place, as a disk would, and describes what it did. It aims at a byte in the
// live parts that the damage changes; hit reports whether there is one. lift ends an I/O error, or
// a fault that passes.
func inject(rng *rand.Rand, file string, p plan, live []span, older []byte) (
	what string, hit bool, lift func(), err error,
) {
	lift = func() {}
	switch p.kind {
	case deleted:
		return "deleted", true, lift, os.Remove(file)
	case unreadable:
		lift, err = failReads(file)
		return "returns EIO", true, lift, err
	}
	now, err := os.ReadFile(file)
	if err != nil {
		return "", false, lift, err
	}
	size := int64(len(now))
	// other is what replaces the contents. A block that the older file lacked was never written.
	other := make([]byte, size)
	if p.kind == rolledBack {
		copy(other, older)
	}
	at, hit := aim(rng, now, other, live)
	if !hit {
		at, _ = aim(rng, now, other, nil)
	}
	from := at - at%min(p.length, pageBytes)
	if p.length == wholeFile {
		from = 0
	} else if p.atPageStart && p.kind != rolledBack && p.target != recentWAL {
		from = at - at%pageBytes
	}
	to := min(size, from+p.length)
	if p.kind == truncated {
		return fmt.Sprintf("truncated from %d to %d bytes", size, from), hit, lift, os.Truncate(file, from)
	}
	if p.kind == flipped {
		for i := from; i < to; i++ {
			other[i] = now[i] ^ 1<<rng.IntN(8)
		}
	}
	what = fmt.Sprintf("%s from byte %d to %d of %d", p.kind, from, to, size)
	hit = hit && !bytes.Equal(now[from:to], other[from:to])
	if p.kind == rolledBack && p.length == wholeFile {
		return what, hit, lift, errors.Join(overwrite(file, 0, older), os.Truncate(file, int64(len(older))))
	}
	if p.passes != never {
		lift, err = overwriteUntilLifted(file, now, from, other[from:to])
		return what, hit, lift, err
	}
	return what, hit, lift, overwrite(file, from, other[from:to])
}

// overwriteUntilLifted takes the file's right contents. lift restores the pages that have not been
// written since. It follows the file through a rename, and so never touches a clone.
func overwriteUntilLifted(file string, right []byte, offset int64, b []byte) (lift func(), err error) {
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	damaged := slices.Clone(right)
	copy(damaged[offset:], b)
	lift = sync.OnceFunc(func() {
		defer f.Close()
		page := make([]byte, pageBytes)
		for at := offset - offset%pageBytes; at < offset+int64(len(b)); at += pageBytes {
			_, err := f.ReadAt(page, at)
			if err == nil && bytes.HasPrefix(damaged[at:], page) {
				_, _ = f.WriteAt(right[at:at+pageBytes], at) // or else the fault lasts, which a case notices
			}
		}
	})
	_, err = f.WriteAt(b, offset)
	return lift, err
}

// aim returns the offset of a random byte in the spans at which two contents differ. Without spans, it
// considers all bytes.
func aim(rng *rand.Rand, now, other []byte, spans []span) (offset int64, found bool) {
	size := int64(len(now))
	if spans == nil {
		spans = []span{{0, size}}
	}
	var sectors []span
	for _, s := range spans {
		for from, end := s.from, min(s.to, size); from < end; from += sectorBytes {
			if to := min(from+sectorBytes, end); !bytes.Equal(now[from:to], other[from:to]) {
				sectors = append(sectors, span{from, to})
			}
		}
	}
	if len(sectors) == 0 {
		return 0, false
	}
	var offsets []int64
	s := pick(rng, sectors)
	for i := s.from; i < s.to; i++ {
		offsets = append(offsets, i)
	}
	return pick(rng, slices.DeleteFunc(offsets, func(i int64) bool { return now[i] == other[i] })), true
}

func overwrite(file string, offset int64, b []byte) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, offset)
	return errors.Join(err, f.Close())
}
