package cluster

import (
	"testing"
	"time"
)

func TestGateWatch_FindsTwoPrimaries(t *testing.T) {
	type gateSeen struct {
		node     string
		epoch    uint64
		from, to int // milliseconds
	}
	seen := func(node string, epoch uint64, from, to int) gateSeen { return gateSeen{node, epoch, from, to} }
	base := time.Now()
	at := func(ms int) time.Time { return base.Add(time.Duration(ms) * time.Millisecond) }
	for _, tt := range []struct {
		name string
		open []gateSeen
		bad  bool
	}{
		{"one after the other",
			[]gateSeen{seen(A, 1, 0, 5), seen(A, 1, 20, 25), seen(B, 2, 100, 105), seen(A, 3, 200, 205)}, false},
		{"answers that overlap prove nothing", []gateSeen{seen(A, 1, 0, 110), seen(B, 2, 100, 105)}, false},
		{"the same, heard in the other order", []gateSeen{seen(B, 2, 100, 105), seen(A, 1, 0, 110)}, false},
		{"both in one epoch", []gateSeen{seen(A, 1, 0, 5), seen(B, 1, 100, 105)}, true},
		{"the old one keeps serving", []gateSeen{seen(A, 1, 0, 5), seen(B, 2, 100, 105), seen(A, 1, 106, 110)}, true},
		{"the old one keeps serving, seen late",
			[]gateSeen{seen(A, 1, 0, 5), seen(A, 1, 106, 110), seen(B, 2, 100, 105)}, true},
		{"seen often in between",
			[]gateSeen{seen(B, 2, 100, 105), seen(B, 2, 120, 125), seen(B, 2, 140, 145), seen(A, 1, 130, 150)}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			g := &GateWatch{cancel: func() {}, open: map[uint64]*openGate{}}
			for _, s := range tt.open {
				g.observe(s.node, s.epoch, at(s.from), at(s.to), true)
			}
			if found, _ := g.Stop(); len(found) > 0 != tt.bad {
				t.Errorf("found %v", found)
			}
		})
	}
}
