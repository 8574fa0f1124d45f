package timelines

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/osuser"
	"kineshim/postgres/statedir"
)

func TestSpares_NeverIncludeWAL(t *testing.T) {
	const segment = 4 << 20
	// The standby is on timeline 2, and known to have reached segment 5.
	type file struct{ timeline, number, header uint64 }
	for name, c := range map[string]struct {
		files []file
		want  []uint64
	}{
		"recycled and preallocated":  {[]file{{2, 5, 5}, {2, 6, 1}, {2, 7, 0}}, []uint64{6, 7}},
		"not replayed yet":           {[]file{{2, 5, 5}, {2, 6, 6}, {2, 7, 1}}, []uint64{7}},
		"damaged current header":     {[]file{{2, 4, 0}, {2, 5, 0}}, nil},
		"damaged header before WAL":  {[]file{{2, 6, 0}, {2, 7, 7}, {2, 8, 1}}, []uint64{8}},
		"header of a later position": {[]file{{2, 6, 9}}, nil},
		"other timelines":            {[]file{{1, 8, 1}, {2, 6, 2}, {3, 6, 6}, {3, 7, 3}}, []uint64{8}},
		"already retired":            {[]file{{2, 0, 1}}, nil},
	} {
		cfg := &postgres.Config{DataDir: t.TempDir()}
		s := New(cfg, statedir.New(cfg, osuser.User{}))
		if err := os.Mkdir(s.dir.WALDir(), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, f := range c.files {
			path := filepath.Join(s.dir.WALDir(), fmt.Sprintf("%08X%016X", f.timeline, f.number))
			header := binary.NativeEndian.AppendUint64(make([]byte, 8), f.header*segment)
			if err := os.WriteFile(path, header, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		spares, err := s.Spares(2, 5*segment+100, segment)
		var got []uint64
		for _, spare := range spares {
			got = append(got, spare.number)
		}
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: segments %v, error %v; want %v", name, got, err, c.want)
		}
	}
}
