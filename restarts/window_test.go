package restarts

import (
	"strings"
	"testing"
	"time"
)

func TestParseWindow(t *testing.T) {
	for text, want := range map[string]string{
		" sun  3:00-5:00 Europe/Berlin\r\n": "Sunday 03:00-05:00 Europe/Berlin",
		"Daily 23:30-01:00 UTC":             "daily 23:30-01:00 UTC",
		"monday 00:00-24:00 UTC":            "Monday 00:00-24:00 UTC",
		"Sunday 03:00-05:00":                "and a time zone",
		"weekly 03:00-05:00 UTC":            "nor a weekday",
		"daily 3am-5am UTC":                 "write the times",
		"daily 03:00-03:00 UTC":             "at least 15 minutes",
		"daily 03:00-05:00 Local":           "unknown time zone",
		"daily 03:00-05:00 Berlin":          "unknown time zone",
	} {
		w, err := ParseWindow(text)
		if err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
		if err == nil && w.String() != want {
			t.Errorf("%q is %q, want %q", text, w, want)
		}
	}
}

func TestWindow_OccursOnceWhenClocksChange(t *testing.T) {
	for text, want := range map[string]int{
		"daily 02:15-02:45 Europe/Berlin":     364,
		"daily 00:00-00:30 America/Santiago":  364,
		"Sunday 01:30-02:30 America/New_York": 52,
		"Saturday 23:00-03:00 Europe/London":  52,
	} {
		w, err := ParseWindow(text)
		if err != nil {
			t.Fatal(err)
		}

		starts := map[int64]bool{}
		first := time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
		for now := first; now.Before(first.AddDate(0, 0, 364)); now = now.Add(20 * time.Minute) {
			if start, _ := w.Next(now); !start.After(now) {
				starts[start.Unix()] = true
			}
		}
		if len(starts) != want {
			t.Errorf("%s was open %d times in 52 weeks, want %d", text, len(starts), want)
		}
	}
}
