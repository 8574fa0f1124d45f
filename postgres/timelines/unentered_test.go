package timelines

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/osuser"
	"kineshim/postgres/statedir"
)

func TestRemoveUnentered_DeletesOnlyWALThatTheParentHas(t *testing.T) {
	const segment, switchPoint = 8, 0xC // after four bytes of the file

	// A dot is a byte of zero.
	for name, c := range map[string]struct {
		parent, child string
		current       uint32
		deleted       bool
	}{
		"nothing received":       {"abcd....", "........", 2, true},
		"partly received":        {"abcdJUNK", "ab......", 2, true},
		"copied for a promotion": {"abc.JUNK", "abc.....", 2, false},
		"beyond the switch":      {"abcd....", "abcde...", 2, false},
		"a gap before new WAL":   {"abcd....", "ab..e...", 2, false},
		"a different parent":     {"xbcd....", "ab......", 2, false},
		"a shorter parent":       {"a.......", "ab......", 2, false},
		"a truncated parent":     {"abc", "ab......", 2, false},
		"already entered":        {"abcd....", "ab......", 3, false},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := &postgres.Config{DataDir: t.TempDir()}
			s := New(cfg, statedir.New(cfg, osuser.User{}))
			check(t, "mkdir", os.Mkdir(s.dir.WALDir(), 0o700))

			parent := filepath.Join(s.dir.WALDir(), WALName(2, switchPoint, segment))
			child := filepath.Join(s.dir.WALDir(), WALName(3, switchPoint, segment))
			files := map[string]string{parent: c.parent, child: c.child, s.HistoryPath(3): "2 0/C"}
			for path, content := range files {
				check(t, "write", os.WriteFile(path, []byte(strings.ReplaceAll(content, ".", "\x00")), 0o600))
			}

			check(t, "remove", s.RemoveUnentered(postgres.DataState{Timeline: c.current, WALSegmentBytes: segment}))

			for path := range files {
				_, err := os.Stat(path)
				if want := c.deleted && path != parent; os.IsNotExist(err) != want {
					t.Errorf("%s: %v; want it deleted: %t", filepath.Base(path), err, want)
				}
			}
		})
	}
}
