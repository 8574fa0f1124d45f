package doctor

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/probe"
	"kineshim/internal/disk"
	"kineshim/internal/fsutil"
)

const mib = 1 << 20

// fakeDisk describes all directories but those in other.
type fakeDisk struct {
	took  []time.Duration
	err   error
	space probe.Space
	other map[string]probe.Space
	none  error
}

func (d fakeDisk) Sync(context.Context, string) ([]time.Duration, error) { return d.took, d.err }

func (d fakeDisk) Space(dir string) (probe.Space, error) {
	if s, ok := d.other[filepath.Base(dir)]; ok {
		return s, nil
	}
	return d.space, d.none
}

// syncs returns a number of 1 ms writes followed by a number of slow ones.
func syncs(fast, slow int, d time.Duration) []time.Duration {
	var all []time.Duration
	for range slow {
		all = append(all, d)
	}
	for range fast {
		all = append(all, time.Millisecond)
	}
	return all
}

// state returns a disk of the given size in MiB, as disk.Look reports it.
func state(free, total int64) disk.State {
	return disk.Of(fsutil.Usage{Free: free * mib, Total: total * mib, FreeInodes: 9e5, Inodes: 1e6})
}

// inodes is a disk with plenty of free space.
func inodes(free, total int64) disk.State {
	return disk.Of(fsutil.Usage{Free: 10240 * mib, Total: 20480 * mib, FreeInodes: free, Inodes: total})
}

func TestDisk_ReportsSlowOrFull(t *testing.T) {
	const roomy, fast = "ok 10.0 GiB free of 20.0 GiB; nearly full below 1.5 GiB",
		"ok fdatasync of 8 KiB, 100 samples: median 1.0 ms, p99 1.0 ms"
	good := fakeDisk{took: syncs(100, 0, 0), space: probe.Space{State: state(10240, 20480)}}
	for name, tc := range map[string]struct {
		spoil func(*fakeDisk)
		want  []string
	}{
		"good":                        {func(*fakeDisk) {}, []string{roomy, fast}},
		"one slow write of a hundred": {func(d *fakeDisk) { d.took = syncs(99, 1, time.Second) }, []string{roomy, fast}},
		"two slow writes of a hundred": {func(d *fakeDisk) { d.took = syncs(98, 2, 51*time.Millisecond) },
			[]string{roomy, "warn p99 51.0 ms: more than 50ms, and every client write waits for this on both nodes // iostat"}},
		"a few writes in all the time": {func(d *fakeDisk) { d.took = syncs(0, 3, time.Second) },
			[]string{roomy, "warn 3 samples: median 1.0 s // iostat"}},
		"no write in all the time": {func(d *fakeDisk) { d.took = nil },
			[]string{roomy, "FAIL an 8 KiB write did not reach the disk within 3s // dmesg"}},
		"read-only": {func(d *fakeDisk) { d.err = errors.New("read-only file system") },
			[]string{roomy, "FAIL is not writable: read-only // dmesg"}},
		"not root": {func(d *fakeDisk) { d.err = fs.ErrPermission },
			[]string{roomy, "warn can't measure // sudo shimctl doctor"}},
		"nearly full": {func(d *fakeDisk) { d.space.State = state(1500, 20480) },
			[]string{"warn nearly full. Below 1.5 GiB // du -xhd 1", fast}},
		"so full that writes are refused": {func(d *fakeDisk) { d.space.State = state(1000, 20480) },
			[]string{"FAIL below 1.0 GiB writes are refused (NOSPACE) // du -xhd 1", fast}},
		"full": {func(d *fakeDisk) { d.space.State = state(31, 20480) },
			[]string{"FAIL PostgreSQL may stop at any moment // du -xhd 1", fast}},
		"few inodes": {func(d *fakeDisk) { d.space.State = inodes(14_999, 1e6) }, []string{roomy,
			"warn 14999 inodes free of 1000000, and each file takes one: below 15000 a primary hands // df -i", fast}},
		"too few inodes for writes": {func(d *fakeDisk) { d.space.State = inodes(599, 12_000) }, []string{roomy,
			"FAIL 599 inodes free of 12000, and each file takes one: below 600 writes are refused // remove files", fast}},
		"no inodes": {func(d *fakeDisk) { d.space.State = inodes(0, 1e6) }, []string{roomy,
			"FAIL 0 inodes free of 1000000, and each file takes one: PostgreSQL may stop // remove files", fast}},
		"inodes that are not counted": {func(d *fakeDisk) { d.space.State = inodes(0, 0) }, []string{roomy, fast}},
		"copy-on-write": {func(d *fakeDisk) { d.space.CopyOnWrite = "btrfs" },
			[]string{roomy, "ok is on btrfs: copy-on-write", fast}},
		"in memory": {func(d *fakeDisk) { d.space.InMemory = true },
			[]string{roomy, "warn in memory // data_dir", fast}},
		"PostgreSQL's data elsewhere": {func(d *fakeDisk) {
			d.other = map[string]probe.Space{"pgdata": {State: state(50, 100)}}
		},
			[]string{roomy, "FAIL pgdata: 50.0 MiB free of 100.0 MiB: below 64.0 MiB writes are refused // du", fast}},
		"no directory": {func(d *fakeDisk) { d.none = fs.ErrNotExist }, []string{"warn can't measure // create it"}},
		"no answer": {func(d *fakeDisk) { d.none = errors.New("statfs: I/O error") },
			[]string{"FAIL statfs: I/O error // dmesg", fast}},
	} {
		t.Run(name, func(t *testing.T) {
			d := good
			tc.spoil(&d)
			doctortest.Expect(t, newNode(t).checkDisk(t.Context(), d), tc.want...)
		})
	}
}
