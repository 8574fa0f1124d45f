package timelines

import (
	"errors"
	"testing"

	"kineshim/internal/record"
	"kineshim/postgres"
)

func TestCheckFollowable(t *testing.T) {
	peer := Peer{SystemID: 1, Timeline: 4, Flushed: 500, Forks: []Span{{1, 100}, {3, 300}}}
	for _, c := range []struct {
		name     string
		system   uint64
		timeline uint32
		have     record.LSN
		want     error
	}{
		{"same timeline, behind", 1, 4, 499, nil},
		{"same timeline, level", 1, 4, 500, nil},
		{"same timeline, ahead", 1, 4, 501, postgres.ErrDiverged},
		{"older timeline, up to the fork", 1, 3, 300, nil},
		{"older timeline, beyond the fork", 1, 3, 301, postgres.ErrDiverged},
		{"oldest timeline", 1, 1, 100, nil},
		{"oldest timeline, beyond its fork", 1, 1, 200, postgres.ErrDiverged},
		{"a timeline the peer never had", 1, 2, 50, postgres.ErrDiverged},
		{"a later timeline", 1, 5, 50, postgres.ErrDiverged},
		{"another database", 2, 4, 50, postgres.ErrForeign},
	} {
		if err := CheckFollowable(peer, c.system, c.timeline, c.have); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
	}
}

func TestParseHistory(t *testing.T) {
	got, err := parseHistory(
		[]byte("# comment\n1\t0/1BA3A20\tno recovery target specified\n\n2\t16/B374D848\tbefore 2000-01-01 01:00:00+01\n"))
	check(t, "parse", err)
	if len(got) != 2 || got[0] != (Span{1, 0x1BA3A20}) || got[1] != (Span{2, 0x16B374D848}) {
		t.Errorf("parsed %+v", got)
	}
	for _, bad := range []string{"1\n", "x\t0/1\n", "1\t01\n"} {
		if _, err := parseHistory([]byte(bad)); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestForkPoint(t *testing.T) {
	own := []Span{{1, 10}, {2, 20}, {3, Unbounded}}
	for name, c := range map[string]struct {
		peer Peer
		want record.LSN
	}{
		"the peer left the present one": {
			Peer{Timeline: 4, Flushed: 50, Forks: []Span{{1, 10}, {2, 20}, {3, 30}}}, 30,
		},
		"the peer is on the present one":            {Peer{Timeline: 3, Flushed: 50, Forks: []Span{{1, 10}, {2, 20}}}, 20},
		"the peer is still on the one before":       {Peer{Timeline: 2, Flushed: 50, Forks: []Span{{1, 10}}}, 20},
		"the peer left the one before earlier":      {Peer{Timeline: 3, Flushed: 50, Forks: []Span{{1, 10}, {2, 15}}}, 15},
		"the peer skipped a number":                 {Peer{Timeline: 4, Flushed: 50, Forks: []Span{{1, 10}, {2, 20}}}, 20},
		"nothing in common but where both began":    {Peer{Timeline: 2, Flushed: 50, Forks: []Span{{1, 5}}}, 5},
		"the peer has never been promoted, like us": {Peer{Timeline: 1, Flushed: 8}, 8},
	} {
		if got := ForkPoint(own, c.peer); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
