package render

import (
	"testing"
)

func TestUnits(t *testing.T) {
	for ms, want := range map[int64]string{0: "0 ms", 999: "999 ms", 12_345: "12.3 s", 185_000: "3 min 5 s",
		7_800_000: "2 h 10 min", 356_400_000: "4 d 3 h"} {
		if got := Millis(ms); got != want {
			t.Errorf("%d ms: got %q, want %q", ms, got, want)
		}
	}
}
