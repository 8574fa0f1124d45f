package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/internal/bytesize"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/process/service"
)

const diskCheck = "disk"

const (
	// syncFor limits the total time for the writes. That is long enough to detect a slow disk.
	syncFor = 3 * time.Second
	// slowSync is the longest acceptable time. Each commit waits for this on both nodes, and k3s
	// can write a hundred times a second.
	slowSync = 50 * time.Millisecond
)

// checkDisk checks the file system of the data directory, and that of PostgreSQL's data if it is a
// different one.
func (n *node) checkDisk(ctx context.Context, d probe.Disk) health.Report {
	f := finding.Group{Check: diskCheck}
	dir := n.cfg.DataDir
	space, err := d.Space(dir)
	if errors.Is(err, fs.ErrNotExist) {
		f.Unsure("create it, and run this again", "can't measure the disk: there is no %s yet", dir)
		return f.All
	}
	evaluateSpace(&f, dir, space, err)
	if data, derr := d.Space(filepath.Join(dir, "pgdata")); derr == nil && data.Total != space.Total {
		evaluateSpace(&f, filepath.Join(dir, "pgdata"), data, nil)
	}
	bounded, cancel := context.WithTimeout(ctx, syncFor)
	defer cancel()
	took, err := d.Sync(bounded, dir)
	evaluateSync(&f, dir, took, err)
	return f.All
}

func evaluateSpace(f *finding.Group, dir string, s probe.Space, err error) {
	if err != nil {
		f.Fail(healthcode.DiskTrouble, "dmesg; mount", "%v", err)
		return
	}
	room := fmt.Sprintf("%s: %s free of %s", dir, bytesize.Format(s.Free), bytesize.Format(s.Total))
	find := "free up space: du -xhd 1 " + service.ShellQuote(dir) + " ; what else is on this disk?"
	switch {
	case s.InBytes.Full:
		f.Fail(healthcode.DiskTrouble, find, "%s: full, so PostgreSQL may stop at any moment", room)
	case s.Free < s.RefusedMark():
		f.Fail(healthcode.DiskTrouble, find,
			"%s: below %s writes are refused (NOSPACE)", room, bytesize.Format(s.RefusedMark()))
	case s.InBytes.Low:
		f.Warn(healthcode.DiskTrouble, find,
			"%s: nearly full. Below %s a primary hands over its role if the other node has enough space; "+
				"below %s writes are refused", room, bytesize.Format(s.LowMark()), bytesize.Format(s.RefusedMark()))
	default:
		f.OK("%s; nearly full below %s", room, bytesize.Format(s.LowMark()))
	}
	evaluateInodes(f, dir, s)
	if s.CopyOnWrite != "" {
		f.OK("%s is on %s: copy-on-write can multiply what each commit writes, so an SSD lasts longer with ext4",
			dir, s.CopyOnWrite)
	}
	if s.InMemory {
		f.Warn(healthcode.VoterVolatile, "set data_dir to a directory on a disk",
			"%s is in memory: its data is lost when the machine is powered off", dir)
	}
}

// evaluateInodes reports a file system that can't store many more files, whatever df shows.
func evaluateInodes(f *finding.Group, dir string, s probe.Space) {
	left := fmt.Sprintf("%s: %d inodes free of %d, and each file takes one", dir, s.FreeInodes, s.Inodes)
	find := "remove files; df -i " + service.ShellQuote(dir) +
		" shows the file system, and du -x --inodes -d 3 MOUNTPOINT | sort -n | tail the directories with most files\n" +
		"or recreate the file system with more inodes: mkfs.ext4 -i 16384"
	switch {
	case s.InInodes.Full:
		f.Fail(healthcode.DiskTrouble, find, "%s: PostgreSQL may stop at any moment, even with free disk space", left)
	case s.FreeInodes < s.MinWriteInodes():
		f.Fail(healthcode.DiskTrouble, find, "%s: below %d writes are refused (NOSPACE)", left, s.MinWriteInodes())
	case s.InInodes.Low:
		f.Warn(healthcode.DiskTrouble, find,
			"%s: below %d a primary hands over its role if the other node has more; below %d writes are refused",
			left, s.LowInodes(), s.MinWriteInodes())
	}
}

// evaluateSync evaluates how long writes took to reach the disk.
func evaluateSync(f *finding.Group, dir string, took []time.Duration, err error) {
	if errors.Is(err, fs.ErrPermission) {
		f.Unsure("run it as root: sudo shimctl doctor", "can't measure the latency of %s: %v", dir, err)
		return
	}
	if err != nil {
		f.Fail(healthcode.DiskTrouble,
			"dmesg; mount | grep ' / '; smartctl -a on the disk: a primary with such a disk hands over its role",
			"%s is not writable: %v", dir, err)
		return
	}
	if len(took) == 0 {
		f.Fail(healthcode.DiskSlow, "dmesg; what else writes to this disk? iostat -x 1",
			"%s: timeout: an 8 KiB write did not reach the disk within %v", dir, syncFor)
		return
	}
	slices.Sort(took)
	p50, p99 := percentile(took, 50), percentile(took, 99)
	text := fmt.Sprintf("%s: fdatasync of 8 KiB, %d samples: median %s, p99 %s", dir, len(took),
		formatDuration(p50), formatDuration(p99))
	if p99 > slowSync {
		f.Warn(healthcode.DiskSlow,
			"what else writes to this disk (iostat -x 1)? SD cards and disks without power-loss protection are too slow",
			"%s: more than %v, and every client write waits for this on both nodes", text, slowSync)
		return
	}
	f.OK("%s", text)
}

// percentile returns the smallest value that the given percentage of the sorted values doesn't
// exceed.
func percentile(sorted []time.Duration, percent int) time.Duration {
	return sorted[(len(sorted)*percent+99)/100-1]
}
