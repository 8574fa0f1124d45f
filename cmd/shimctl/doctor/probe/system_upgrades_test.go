package probe

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestReplacedFiles_OnlyExecutableMappings(t *testing.T) {
	const maps = `55d0c8a00000-55d0c9200000 r-xp 00000000 fe:00 1577 /usr/lib/postgresql/15/bin/postgres (deleted)
55d0c9300000-55d0c9400000 r--p 00800000 fe:00 1577 /usr/lib/postgresql/15/bin/postgres (deleted)
7f2a40000000-7f2a48000000 rw-s 00000000 00:01 2052 /dev/zero (deleted)
7f2a49000000-7f2a49100000 r-xp 00000000 fe:00 1611 /usr/lib/x86_64-linux-gnu/libssl.so.3 (deleted)
7f2a49200000-7f2a49300000 r-xp 00000000 fe:00 1612 /usr/lib/x86_64-linux-gnu/libc.so.6
7f2a49400000-7f2a49500000 r-xp 00000000 00:00 0 [vdso]
`
	if d := cmp.Diff([]string{"libssl.so.3", "postgres"}, replacedFiles(maps)); d != "" {
		t.Error(d)
	}
}
