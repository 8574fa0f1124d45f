package pgconf

import (
	"testing"
	"testing/fstest"
)

func TestSyncMethod_AvoidsSyncfsWhereItIsSlowOrSilent(t *testing.T) {
	for _, c := range []struct{ release, dirty, want string }{
		{"6.1.0-18-amd64\n", "2000", "syncfs"},
		{"5.10.0\n", "2000", "syncfs"},
		{"5.4.0-150-generic\n", "2000", "fsync"},
		{"", "2000", "fsync"},
		{"6.1.0\n", "900000", "fsync"},
	} {
		got := syncMethod(fstest.MapFS{
			"proc/sys/kernel/osrelease": {Data: []byte(c.release)},
			"proc/meminfo":              {Data: []byte("Dirty:  " + c.dirty + " kB\nWriteback: 0 kB\nWritebackTmp: 0 kB\n")},
		})
		if got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
