package postmaster

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/procfs"
)

func TestDeletedCode_OnlyExecutableMappings(t *testing.T) {
	const maps = `c8a00000-c9200000 r-xp 00000000 fe:00 1577 /usr/lib/postgresql/15/bin/postgres (deleted)
c9300000-c9400000 r--p 00800000 fe:00 1577 /usr/lib/postgresql/15/bin/postgres (deleted)
40000000-48000000 rw-s 00000000 00:01 2052 /dev/zero (deleted)
49000000-49100000 r-xp 00000000 fe:00 1611 /usr/lib/x86_64-linux-gnu/libssl.so.3 (deleted)
49200000-49300000 r-xp 00000000 fe:00 1612 /usr/lib/x86_64-linux-gnu/libc.so.6
49400000-49500000 r-xp 00000000 00:00 0 [vdso]
49600000-49700000 rwxs 00000000 00:01 3 /SYSV0052e2c1 (deleted)
49800000-49900000 r-xp 00000000 00:01 4 /memfd:jit (deleted)
49a00000-49b00000 r-xp 00000000 fe:00 1613      /opt/my postgres/lib/vector.so (deleted)
`
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{"1/maps": {Data: []byte(maps)}}); err != nil {
		t.Fatal(err)
	}
	proc, err := procfs.NewFS(dir)
	if err != nil {
		t.Fatal(err)
	}
	process, err := proc.Proc(1)
	if err != nil {
		t.Fatal(err)
	}
	mappings, err := process.ProcMaps()
	if err != nil {
		t.Fatal(err)
	}

	if d := cmp.Diff([]string{"postgres", "libssl.so.3", "vector.so"}, deletedCode(mappings)); d != "" {
		t.Error(d)
	}
}
