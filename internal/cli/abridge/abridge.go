// Package abridge shortens the lists that people read, and says how much is left out.
package abridge

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
)

var remainder = regexp.MustCompile(`^and (\d{1,6}) more$`)

// List returns at most limit items, which must be positive. If it leaves some out, the last one is
// "and N more". A list may be abridged several times on its way: N includes what was left out before.
func List(items []string, limit int) []string {
	if len(items) <= limit {
		return items
	}

	kept := limit - 1
	more := 0
	for _, item := range items[kept:] {
		more += count(item)
	}
	return append(slices.Clone(items[:kept]), fmt.Sprintf("and %d more", more))
}

// count returns how many items one stands for.
func count(item string) int {
	match := remainder.FindStringSubmatch(item)
	if match == nil {
		return 1
	}
	n, _ := strconv.Atoi(match[1]) // it has only a few digits
	return n
}
