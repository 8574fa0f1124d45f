package incident

import (
	"slices"
	"testing"

	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
)

func TestEvents_EachIsToldOnce(t *testing.T) {
	var events Events
	var log Log
	for _, summary := range []string{"restarted: error 1", "restarted: error 2", "restarted: error 1"} {
		events.Add(EngineRestarted, "node1", summary, at(0))
		log = log.Merge(events.Latest(), at(0))
	}
	events.Add(healthcode.DatabaseDisconnected, "node1", "disconnected jobs", at(0))
	events.Add(healthcode.DatabaseDisconnected, "node1", "disconnected chat", at(0))
	log = log.Merge(events.Latest(), at(1)).Merge(events.Latest(), at(2))

	var got [][]string
	for _, in := range log.Incidents() {
		got = append(got, in.Story(new(record.Record), at(2)))
	}
	want := [][]string{
		{"action: disconnected jobs", "action: disconnected chat"},
		{"action: restarted: error 1 (2 times)", "action: restarted: error 2"},
	}
	if !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the stories are %q; want %q", got, want)
	}
	if outages := log.Outages(nil, at(2)); len(outages) > 0 {
		t.Errorf("events count as outages: %v", outages)
	}
}
