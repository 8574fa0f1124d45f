package main

import (
	"testing"
	"time"
)

func TestGetDelay_CountsTheWaitingGetAndTheNext(t *testing.T) {
	const resumed = 1000
	for want, gets := range map[time.Duration][]get{
		40:   {{0, 500}, {505, 1040}, {1045, 1050}, {1055, 9000}},
		3000: {{0, 1001}, {1005, 4005}},
		8000: {{0, 9000}},
	} {
		if got := getDelay(gets, resumed); got != want {
			t.Errorf("getDelay(%v) = %d; want %d", gets, got, want)
		}
	}
}

func TestGoals_MissedOnASlowGet(t *testing.T) {
	s := summarize([]roundResult{{Kind: "silent", CachedGetMS: 10}, {CachedGetMS: 301}, {CachedGetMS: 10}})
	if got := missed(s.goals(kindNamed(t, "silent"))); len(got) != 1 {
		t.Errorf("missed %q; want only the GET's goal", got)
	}
}
