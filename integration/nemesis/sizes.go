package nemesis

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab"
	"kineshim/testkit/program"
)

const (
	// warmRounds is after how many bursts memory and disks should have reached their size.
	// lastRounds is over how many bursts the size at the end is taken.
	warmRounds = 30
	lastRounds = 10
	// growthAtMost is the factor by which either may be larger at the end than when warm, apart
	// from the slack in bytes that any process or empty database may take and release.
	growthAtMost = 1.5
	memorySlack  = 24 << 20
	// diskSlack is by how much WAL may vary: three copies of each segment of wal_keep_size, 64 MB,
	// and some that are preallocated. A clone starts with few.
	diskSlack = 256 << 20
)

// sizes are samples of one size, one after each burst, in bytes.
type sizes []int64

// typical is the median.
func typical(s []int64) int64 {
	sorted := slices.Sorted(slices.Values(s))
	return sorted[len(sorted)/2]
}

// grown reports whether the size at the end is too large. A short series proves nothing.
func (s sizes) grown(slack int64) (warm, last int64, grown bool) {
	if len(s) < warmRounds+lastRounds {
		return 0, 0, false
	}
	warm, last = typical(s[warmRounds-lastRounds:warmRounds]), typical(s[len(s)-lastRounds:])
	return warm, last, last > int64(float64(warm)*growthAtMost)+slack
}

// meter has samples of the memory of the nodes' processes, and of what their disks hold.
type meter map[string]sizes

// sample measures an armed cluster.
func (m meter) sample(t *lab.Trial) error {
	for _, node := range cluster.Nodes {
		kB, err := program.Number(t.PID(node), "status", "VmRSS:")
		if err != nil {
			return err
		}
		free, total, err := t.Net.Disk(node).FreeSpace()
		if err != nil {
			return err
		}
		memory, disk := "the memory of "+node, "the disk of "+node
		m[memory], m[disk] = append(m[memory], kB<<10), append(m[disk], total-free)
		t.Logf("%s has %d MB in memory, and %d MB on its disk", node, kB>>10, (total-free)>>20)
	}
	return nil
}

// grown describes what has grown.
func (m meter) grown() (found []string) {
	for what, s := range m {
		slack := int64(memorySlack)
		if strings.HasPrefix(what, "the disk") {
			slack = diskSlack
		}
		if warm, last, grown := s.grown(slack); grown {
			found = append(found, fmt.Sprintf("%s went from %d to %d MB", what, warm>>20, last>>20))
		}
	}
	return found
}
