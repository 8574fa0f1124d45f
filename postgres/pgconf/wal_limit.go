package pgconf

import (
	"fmt"
	"math/bits"
	"regexp"
	"strconv"
	"strings"
)

// PostgreSQL lets its WAL grow to max_wal_size, and to max_slot_wal_keep_size for a disconnected
// standby, however little space is left, and crashes when it can't create a segment. Deleting rows
// writes about as much WAL as the rows are large, so emptying a full disk would trigger that. These
// settings are therefore lowered while they don't fit on the disk.
const (
	// walMargin stays free beside the WAL: max_wal_size is a soft limit.
	walMargin = 32 << 20
	// minWALBudget allows the lowest max_wal_size that PostgreSQL accepts with 16 MB segments.
	minWALBudget = 64 << 20
	// rewindOnlyBudget is the budget at or below which a clone may not fit on the disk, so a rewind
	// must succeed.
	rewindOnlyBudget = 1 << 30
	// DefaultMaxWALSize is PostgreSQL's default.
	DefaultMaxWALSize = "1GB"
)

// WALLimitPath is included by postgresql.conf, after the settings that it overrides.
func (w *Writer) WALLimitPath() string { return w.dir.Path("wal_limit.conf") }

// NextWALBudget returns how many bytes the WAL may take: a power of two, which rises only with 25%
// to spare, so that it changes rarely.
func NextWALBudget(current, available int64) int64 {
	fitting := func(n int64) int64 { return 1 << (bits.Len64(uint64(max(n-walMargin, minWALBudget))) - 1) }
	return min(fitting(available), max(current, fitting(available/5*4)))
}

// RenderWALLimit returns the settings that exceed their part of the budget or the share; ""
// if none does.
func (w *Writer) RenderWALLimit(budget int64, share WALShare) string {
	configured := map[string]string{"max_wal_size": DefaultMaxWALSize, "max_slot_wal_keep_size": w.cfg.SlotKeep}
	for _, kv := range defaultSettings {
		configured[kv[0]] = kv[1]
	}
	for name, value := range w.settings() {
		configured[strings.ToLower(name)] = value
	}
	configuredKeep, keepKnown := parseWALSize(configured["wal_keep_size"])
	configuredSlot, _ := parseWALSize(configured["max_slot_wal_keep_size"])
	sharedWAL, sharedSlot := share.limits(configuredKeep, configuredSlot)

	// Segments kept for wal_keep_size and those recycled for max_wal_size add up.
	maxWAL, keep := budget/2, budget/2
	if keepKnown && budget <= rewindOnlyBudget {
		// A rewind needs the new primary's WAL back to the last common checkpoint, and only
		// wal_keep_size retains that. Half of it leaves a margin for a checkpoint that is late.
		maxWAL = max(min(keep, configuredKeep)/2, minWALBudget/2)
	}

	var b strings.Builder
	for _, limit := range []struct {
		name  string
		bytes int64
	}{
		{"max_wal_size", min(maxWAL, sharedWAL)}, {"wal_keep_size", keep},
		// A slot is only invalidated at the next checkpoint. A disconnected standby then needs a
		// clone.
		{"max_slot_wal_keep_size", min(max(budget/4*3, minWALBudget), sharedSlot)},
	} {
		if bytes, ok := parseWALSize(configured[limit.name]); ok && bytes > limit.bytes {
			fmt.Fprintf(&b, "%s = %dMB\n", limit.name, limit.bytes>>20)
		}
	}
	return b.String()
}

var (
	walSizePattern = regexp.MustCompile(`^\s*([0-9]+(?:\.[0-9]*)?)\s*(B|kB|MB|GB|TB|)\s*$`)
	walSizeUnits   = map[string]float64{"B": 1, "kB": 1 << 10, "": 1 << 20, "MB": 1 << 20, "GB": 1 << 30, "TB": 1 << 40}
)

// parseWALSize parses a setting whose default unit is MB.
func parseWALSize(value string) (bytes int64, ok bool) {
	m := walSizePattern.FindStringSubmatch(value)
	if m == nil {
		return 0, false
	}
	n, err := strconv.ParseFloat(m[1], 64)
	return int64(n * walSizeUnits[m[2]]), err == nil
}
