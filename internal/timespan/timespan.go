// Package timespan formats durations and times for operators.
package timespan

import (
	"fmt"
	"time"
)

// Format returns, for example, "420 ms", "12.3 s", "3 min 5 s", "2 h 10 min" or "4 d 3 h".
func Format(d time.Duration) string {
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < time.Minute:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < time.Hour:
		return fmt.Sprintf("%d min %d s", d/time.Minute, d%time.Minute/time.Second)
	case d < 24*time.Hour:
		return fmt.Sprintf("%d h %d min", d/time.Hour, d%time.Hour/time.Minute)
	default:
		return fmt.Sprintf("%d d %d h", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
	}
}

// Moment returns a local time in the form that --at takes. It rounds up, so that the result includes t.
func Moment(t time.Time) string {
	return RoundUp(t).Local().Format(time.DateTime + " -0700")
}

// RoundUp returns the first whole second that isn't before t. A restore to that time includes t.
func RoundUp(t time.Time) time.Time { return t.Add(time.Second - 1).Truncate(time.Second) }

// Minute returns, for example, "2027-01-09 16:30 UTC".
func Minute(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }
