package restarts

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/cli/textinput"
	"kineshim/k3s/k3sdata"
)

// WindowKey has the update window as text. It isn't in a YAML file, where older releases would reject it.
const WindowKey = "/kineshim/restart/window"

const (
	daily       = "daily"
	clockLayout = "15:04"
	// minLength leaves time for the timers, and for both acknowledgments.
	minLength = 15 * time.Minute
	// longLength is a whole night. Anything longer may come from swapped times, or a 12-hour clock.
	longLength = 8 * time.Hour
)

var errInvalidWindow = errors.New("invalid update window")

var (
	// timeSeparator matches what people put between the two times.
	timeSeparator = regexp.MustCompile(`(?i)(:\d\d)\s*(?:-+|to)\s*(\d)`)
	twelveHours   = regexp.MustCompile(`(?i)\d\s*[ap]\.?m\b`)
)

// Window is the time in which unattended restarts may begin.
type Window struct {
	// day is daily, or the name of a weekday.
	day string
	// from has only an hour and a minute.
	from   time.Time
	length time.Duration
	zone   *time.Location
}

// ParseWindow reads a text such as "Sunday 03:00-05:00 Europe/Berlin", as people type or paste it.
func ParseWindow(text string) (*Window, error) {
	invalid := func(format string, args ...any) (*Window, error) {
		return nil, fmt.Errorf("%w: %s", errInvalidWindow, fmt.Sprintf(format, args...))
	}

	text = timeSeparator.ReplaceAllString(textinput.Plain(text), "$1-$2")
	if twelveHours.MatchString(text) {
		return invalid("write the times for a 24-hour clock, as in 23:00-01:00")
	}

	fields := strings.Fields(text)
	if len(fields) < 3 {
		return invalid("give a day, the times and a time zone, as in: Sunday 03:00-05:00 Europe/Berlin; or give off")
	}

	day := parseDay(fields[0])
	if day == "" {
		return invalid("%.40q is neither %s nor a weekday: begin with one day, such as Sunday", fields[0], daily)
	}
	if parseDay(fields[1]) != "" {
		return invalid("give only one weekday, or %s", daily)
	}

	first, last, _ := strings.Cut(strings.TrimSuffix(fields[1], ","), "-")
	from, fromErr := time.Parse(clockLayout, first)
	to, toErr := time.Parse(clockLayout, strings.Replace(last, "24:00", "00:00", 1))
	if fromErr != nil || toErr != nil {
		return invalid("write the times as 03:00-05:00, not %.40q", fields[1])
	}
	if to.Before(from) || last == "24:00" {
		to = to.AddDate(0, 0, 1)
	}
	if to.Sub(from) < minLength {
		return invalid("it must last at least %d minutes", minLength/time.Minute)
	}

	zone, err := parseZone(strings.Join(fields[2:], "_")) // as in America/New York
	if err != nil {
		return invalid("%v", err)
	}
	return &Window{day: day, from: from, length: to.Sub(from), zone: zone}, nil
}

// parseDay returns "" for an unknown day.
func parseDay(text string) string {
	text = strings.TrimSuffix(text, ",")
	if strings.EqualFold(text, daily) {
		return daily
	}

	for day := time.Sunday; day <= time.Saturday; day++ {
		name := day.String()
		for _, form := range []string{name, name[:3], name + "s"} {
			if strings.EqualFold(text, form) {
				return name
			}
		}
	}
	return ""
}

// String returns the stored form, which all releases must be able to read.
func (w *Window) String() string {
	to := strings.Replace(w.from.Add(w.length).Format(clockLayout), "00:00", "24:00", 1)
	return fmt.Sprintf("%s %s-%s %s", w.day, w.from.Format(clockLayout), to, w.zone)
}

// Length returns a text such as "1 h 30 min".
func (w *Window) Length() string {
	hours, minutes := w.length/time.Hour, w.length%time.Hour/time.Minute
	switch {
	case minutes == 0:
		return fmt.Sprintf("%d h", hours)
	case hours == 0:
		return fmt.Sprintf("%d min", minutes)
	}
	return fmt.Sprintf("%d h %d min", hours, minutes)
}

// Warnings describe what is valid, but may not be what the operator meant.
func (w *Window) Warnings() (all []string) {
	if w.length > longLength {
		all = append(all, fmt.Sprintf("the window lasts %s, and a restart may begin at any time in it: "+
			"check that the start comes first, and that both times are for a 24-hour clock", w.Length()))
	}
	if warning := zoneWarning(w.zone); warning != "" {
		all = append(all, warning)
	}
	return all
}

// Next returns the first occurrence that ends after a time. It keeps its length when the clocks change.
func (w *Window) Next(after time.Time) (start, end time.Time) {
	year, month, today := after.In(w.zone).Date()
	for day := today - 2; ; day++ {
		weekday := time.Date(year, month, day, 0, 0, 0, 0, time.UTC).Weekday()
		isItsDay := w.day == daily || w.day == weekday.String()

		start = time.Date(year, month, day, w.from.Hour(), w.from.Minute(), 0, 0, w.zone)
		if end = start.Add(w.length); isItsDay && end.After(after) {
			return start, end
		}
	}
}

// LoadWindow returns nil if none is set.
func LoadWindow(ctx context.Context, kv etcdserverpb.KVClient) (*Window, error) {
	value, err := k3sdata.Value(ctx, kv, WindowKey)
	if value == nil {
		return nil, err
	}
	return ParseWindow(string(value))
}

// SetWindow sets the window for both servers, or removes it if w is nil.
func SetWindow(ctx context.Context, kv etcdserverpb.KVClient, w *Window) error {
	if w == nil {
		return k3sdata.Set(ctx, kv, WindowKey, nil)
	}
	return k3sdata.Set(ctx, kv, WindowKey, []byte(w.String()))
}
