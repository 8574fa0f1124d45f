package record_test

import (
	"testing"

	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
)

func TestRecord_IsUnpairedReplacement(t *testing.T) {
	old, _ := recordtest.Solo().Member("b")
	replace := record.Command{Kind: record.Replace, By: "a", Node: "b", OldServerID: old.ServerID, ServerID: "b-new"}
	pair := record.Command{Kind: record.Pair, By: "a", Node: "b", Timeline: 2, ServerID: "b-new"}
	solo := record.Command{Kind: record.Solo, By: "a"}

	forgotten := recordtest.After(replace)
	forgotten.History = nil

	for name, c := range map[string]struct {
		rec      *record.Record
		serverID string
		want     bool
	}{
		"a new cluster's standby":           {recordtest.Solo(), old.ServerID, false},
		"replaced":                          {recordtest.After(replace), "b-new", true},
		"a record before the replacement":   {recordtest.Solo(), "b-new", true},
		"a history without the replacement": {forgotten, "b-new", true},
		"paired since":                      {recordtest.After(replace, pair, solo), "b-new", false},
	} {
		if got := c.rec.IsUnpairedReplacement(c.serverID); got != c.want {
			t.Errorf("%s: IsUnpairedReplacement() = %t, want %t", name, got, c.want)
		}
	}
}
