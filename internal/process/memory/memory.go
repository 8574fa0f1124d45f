// Package memory fits a data node into the memory of its machine or its cgroup.
package memory

import (
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"
)

// Sizes are in bytes. Values that don't fit are read from the kernel's page cache, which other
// programs can reclaim, and Kubernetes' API server caches all objects itself. So they stay small on
// large machines too.
type Sizes struct {
	// Total is the memory that the other sizes are derived from.
	Total int64
	// Cache is for values, and RecentChanges for watches that fall behind.
	Cache, RecentChanges int64
	// OldRows is a count: the replaced and deleted rows that the index may hold while their deletion is
	// delayed.
	OldRows int
	// SharedBuffers is PostgreSQL's.
	SharedBuffers int64
	// Responses limits ordinary responses together, and separately oversized ones. One of up to
	// LargestResponse may exceed that. Both are only used in a burst, and add up to about Heap.
	Responses, LargestResponse int64
	// Heap is Go's soft memory limit.
	Heap int64
}

// oldRowBytes is about what the index needs for one of Sizes.OldRows.
const oldRowBytes = 160

// For returns the sizes for an amount of memory.
func For(total int64) Sizes {
	share := func(divisor, leastMiB, mostMiB int64) int64 {
		return min(max(total/divisor>>20, leastMiB), mostMiB) << 20
	}
	return Sizes{
		Total: total,
		Cache: share(64, 16, 32), RecentChanges: share(256, 4, 8), SharedBuffers: share(64, 16, 32),
		OldRows:   int(share(32, 4, 48) / oldRowBytes),
		Responses: share(8, 32, 512), LargestResponse: max(total/8*3, 32<<20), Heap: total / 2,
	}
}

// Here returns the sizes for this process.
var Here = sync.OnceValue(func() Sizes { return For(Total(os.DirFS("/"))) })

// unknownTotal is the least that k3s needs.
const unknownTotal = 2 << 30

// Total returns the machine's memory, or the lowest limit of this process's cgroup and its parents.
func Total(root fs.FS) int64 {
	total := Info(root, "MemTotal")
	if total == 0 {
		total = unknownTotal
	}
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // without cgroups, there is no limit
	for line := range strings.Lines(string(groups)) {
		switch fields := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(fields) < 3:
		case fields[1] == "":
			total = min(total, lowestLimit(root, "sys/fs/cgroup", fields[2], "memory.max", "memory.high"))
		case fields[1] == "memory":
			total = min(total, lowestLimit(root, "sys/fs/cgroup/memory", fields[2], "memory.limit_in_bytes"))
		}
	}
	return total
}

// lowestLimit skips what doesn't exist: a container may only see its own cgroup, at the top.
func lowestLimit(root fs.FS, mount, group string, files ...string) int64 {
	lowest := int64(math.MaxInt64)
	for group = path.Clean("/" + group); ; group = path.Dir(group) {
		for _, file := range files {
			text, _ := fs.ReadFile(root, path.Join(mount, group, file))
			if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && limit > 0 {
				lowest = min(lowest, limit)
			}
		}
		if group == "/" {
			return lowest
		}
	}
}

// Info returns a field of /proc/meminfo in bytes; 0 if it is unknown.
func Info(root fs.FS, field string) int64 {
	text, _ := fs.ReadFile(root, "proc/meminfo")
	_, rest, _ := strings.Cut("\n"+string(text), "\n"+field+":")
	number, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	kiB, _ := strconv.ParseInt(number, 10, 64)
	return kiB << 10
}
