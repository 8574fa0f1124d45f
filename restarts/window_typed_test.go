package restarts

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// zoneWarns says whether a zone deserves a warning.
var zoneWarns = []struct {
	name  string
	warns bool
}{
	{"UTC", false}, {"Etc/UTC", false}, {"CET", false}, {"EST5EDT", false}, {"US/Eastern", false},
	{"Europe/Berlin", false}, {"Europe/Isle_of_Man", false}, {"America/Port-au-Prince", false},
	{"America/North_Dakota/New_Salem", false}, {"America/Phoenix", false}, {"Asia/Tokyo", false},
	{"Atlantic/Reykjavik", false}, {"Africa/Dar_es_Salaam", false},
	{"EST", true}, {"MST", true}, {"GMT", true}, {"Etc/GMT+2", true}, {"Etc/GMT-10", true},
}

func TestParseWindow_StoresOneFormHoweverItIsTyped(t *testing.T) {
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 0))
		pick := func(from ...string) string { return from[r.IntN(len(from))] }
		anyCase := func(s string) string { return pick(s, strings.ToLower(s), strings.ToUpper(s)) }
		space := func() string { return pick(" ", "  ", "\t", "\u00a0", "\u202f", ", ", "\u200b ") }
		clock := func(minute int) string { return fmt.Sprintf(pick("%d:%02d", "%02d:%02d"), minute/60%24, minute%60) }

		day, zone := time.Weekday(r.IntN(7)).String(), zoneWarns[r.IntN(len(zoneWarns))]
		from, minutes := 15*r.IntN(96), 15+15*r.IntN(95)
		text := pick("", " ", "\ufeff") + anyCase(pick(day, day[:3], day+"s")) + space() +
			clock(from) + pick("-", "–", "—", "−", " - ", " – ", "- ", "--", " to ") + clock(from+minutes) + space() +
			anyCase(strings.ReplaceAll(zone.name, "_", pick("_", " "))) + pick("", "\r\n", "\u200b")

		to := (from+minutes-1)%(24*60) + 1
		want := fmt.Sprintf("%s %02d:%02d-%02d:%02d %s", day, from/60, from%60, to/60, to%60, zone.name)
		w, err := ParseWindow(text)
		if err != nil || w.String() != want {
			t.Fatalf("seed %d: ParseWindow(%q) = %v, %v; want %s", seed, text, w, err, want)
		}

		warnings := strings.Join(w.Warnings(), "\n")
		isLong := minutes > 8*60
		if strings.Contains(warnings, "lasts") != isLong || strings.Contains(warnings, "daylight") != zone.warns {
			t.Fatalf("seed %d: %s has the warnings %q; want long: %t, zone: %t", seed, w, warnings, isLong, zone.warns)
		}
	}
}

func TestParseWindow_NamesTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"daily 3:00-5:00 PM UTC":          "24-hour clock",
		"daily 11pm-1am UTC":              "24-hour clock",
		"daily 03.00-05.00 UTC":           "as 03:00-05:00",
		"daily 03:00 05:00 UTC":           "as 03:00-05:00",
		"Sat, Sun 03:00-05:00 UTC":        "only one weekday",
		"Mon-Fri 03:00-05:00 UTC":         "one day",
		"03:00-05:00 Sunday UTC":          "begin with one day",
		"daily 03:00-05:00 berlin":        "is Europe/Berlin meant?",
		"daily 03:00-05:00 USA/New York":  "is America/New_York meant?",
		"daily 03:00-05:00 CEST":          "a place such as",
		"daily 03:00-05:00 UTC+2":         "a place such as",
		"daily 03:00-05:00 local":         "a place such as",
		"daily 03:00-05:00 LOCALTIME":     "a place such as",
		"daily 03:00-05:00 UTC and later": "a place such as",
		"of":                              "or give off",
	} {
		if w, err := ParseWindow(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseWindow(%q) = %v, %v; want an error with %q", text, w, err, want)
		}
	}
}
