package state

import (
	"testing"

	"kineshim/internal/record"
)

func TestExtent_LacksOnlyWhatItHasReplayed(t *testing.T) {
	other := Extent{Row: 10, Access: 3, LSN: 500}
	for name, c := range map[string]struct {
		own      Extent
		other    Extent
		replayed record.LSN
		want     bool
	}{
		"equal":                    {Extent{Row: 10, Access: 3}, other, 500, false},
		"further":                  {Extent{Row: 12, Access: 4}, other, 600, false},
		"rows lost":                {Extent{Row: 9, Access: 3}, other, 500, true},
		"users lost":               {Extent{Row: 10, Access: 2}, other, 500, true},
		"replay is behind":         {Extent{Row: 9, Access: 3}, other, 499, false},
		"the other one is unknown": {Extent{}, Extent{Row: 10}, 500, false},
	} {
		if got := c.own.Lacks(c.other, c.replayed); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
