package postmaster

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestDeletedCode_OnlyExecutableMappings(t *testing.T) {
	const maps = `55d0c8a00000-55d0c9200000 r-xp 00000000 fe:00 1577 /usr/lib/postgresql/15/bin/postgres (deleted)
55d0c9300000-55d0c9400000 r--p 00800000 fe:00 1577 /usr/lib/postgresql/15/bin/postgres (deleted)
7f2a40000000-7f2a48000000 rw-s 00000000 00:01 2052 /dev/zero (deleted)
7f2a49000000-7f2a49100000 r-xp 00000000 fe:00 1611 /usr/lib/x86_64-linux-gnu/libssl.so.3 (deleted)
7f2a49200000-7f2a49300000 r-xp 00000000 fe:00 1612 /usr/lib/x86_64-linux-gnu/libc.so.6
7f2a49400000-7f2a49500000 r-xp 00000000 00:00 0 [vdso]
7f2a49600000-7f2a49700000 rwxs 00000000 00:01 3 /SYSV0052e2c1 (deleted)
7f2a49800000-7f2a49900000 r-xp 00000000 00:01 4 /memfd:jit (deleted)
7f2a49a00000-7f2a49b00000 r-xp 00000000 fe:00 1613      /opt/my postgres/lib/vector.so (deleted)
`
	if d := cmp.Diff([]string{"postgres", "libssl.so.3", "vector.so"}, deletedCode(maps)); d != "" {
		t.Error(d)
	}
}
