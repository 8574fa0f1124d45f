package mvcc

import "testing"

// Tables store sums of these hashes. Another result would make every existing table look damaged.
func TestHash_IsAStoredFormat(t *testing.T) {
	if got := hash(Item{Key: "/registry/pods/a", ID: 7, Mod: 5, Version: 2, Lease: 4711}); got != 0x7af59e381f26010c {
		t.Errorf("got %#x", got)
	}
}
