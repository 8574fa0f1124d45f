package applications

import (
	"slices"
	"testing"
)

func TestLargestHolding_AddsUpSessionsAndIgnoresLocalOnes(t *testing.T) {
	databases := map[int]string{1: "chat", 2: "chat", 3: "git"}
	got := largestHolding(map[int]int64{1: 30, 2: 30, 3: 50, 4: 1000}, func(pid int) string { return databases[pid] })
	slices.Sort(got.sessions)
	if got.database != "chat" || got.amount != 60 || !slices.Equal(got.sessions, []int{1, 2}) {
		t.Errorf("%+v", got)
	}
}
