package commitlog

import (
	"math"
	"slices"
	"testing"
)

func TestRange_ByPage(t *testing.T) {
	const last = math.MaxUint32
	for name, c := range map[string]struct {
		whole Range
		want  []Range
	}{
		"zero":            {Range{}, nil},
		"empty":           {Range{700, 700}, nil},
		"reversed":        {Range{800, 700}, nil},
		"within a page":   {Range{700, 800}, []Range{{700, 800}}},
		"to a page's end": {Range{700, 32768}, []Range{{700, 32768}}},
		"three pages":     {Range{700, 65537}, []Range{{700, 32768}, {32768, 65536}, {65536, 65537}}},
		"to the wrap":     {Range{last - 5, 3}, []Range{{last - 5, 0}}},
		"across the wrap": {Range{last - 5, 10}, []Range{{last - 5, 0}, {3, 10}}},
	} {
		if got := slices.Collect(c.whole.ByPage()); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestPage_FindStopsAtTheWrap(t *testing.T) {
	page := make(Page, PageBytes)
	page[PageBytes-1] = 0b01_10_00_01
	got := page.Find(Range{First: math.MaxUint32 - 7}, Committed)
	if want := []uint32{math.MaxUint32 - 3, math.MaxUint32}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
