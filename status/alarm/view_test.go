package alarm

import (
	"testing"

	"kineshim/internal/record"
)

func TestTakeoversIn_SkipsSwitchoversAndHiddenEvents(t *testing.T) {
	got := takeoversIn(&record.Record{History: []record.Event{
		{Epoch: 1, Kind: record.Init, Node: "a"},
		{Epoch: 1, Kind: record.Raise, Why: record.WhyStartLevel},
		{Epoch: 2, Kind: record.Promote, Node: "b", Why: record.WhyRelieved},
		{Epoch: 2, Kind: record.Timeline, Why: "timeline 3" + record.SwitchoverNote("a was rebooted")},
		{Epoch: 3, Kind: record.Promote, Node: "a", Why: "the primary is silent"},
	}})
	if len(got) != 1 || got[0].epoch != 3 || got[0].from != "b" {
		t.Errorf("%+v", got)
	}
}
