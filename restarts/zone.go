package restarts

import (
	"fmt"
	"regexp"
	"strings"
	"time"
	_ "time/tzdata" // minimal installations lack the package
)

// maxZoneWords is the number of words in America/North_Dakota/New_Salem.
const maxZoneWords = 5

var (
	zoneWord = regexp.MustCompile(`[A-Za-z]+[^A-Za-z]*`)
	// fixedZone matches the names of offsets that people mistake for their local time. UTC is meant as it is.
	fixedZone = regexp.MustCompile(`^(Etc/)?(EST|MST|HST|Greenwich|GMT[-+]?\d*)$`)

	regions = []string{
		"Africa", "America", "Asia", "Atlantic", "Australia", "Europe", "Indian", "Pacific", "Antarctica",
	}
)

// parseZone accepts a name in any letter case. The result has the name as the time zone database spells it.
func parseZone(name string) (*time.Location, error) {
	if zone := findZone(name); zone != nil {
		return zone, nil
	}

	city := name[strings.LastIndex(name, "/")+1:]
	for _, region := range regions {
		if zone := findZone(region + "/" + city); zone != nil {
			return nil, fmt.Errorf("unknown time zone %.40q: is %s meant?", name, zone)
		}
	}
	return nil, fmt.Errorf("unknown time zone %.40q: use UTC, or a place such as Europe/Berlin, spelled as in "+
		"timedatectl list-timezones", name)
}

// findZone returns nil for an unknown name, and for one whose meaning differs by server.
func findZone(name string) *time.Location {
	if strings.EqualFold(name, "Local") || strings.EqualFold(name, "localtime") {
		return nil
	}

	for _, spelling := range append([]string{name}, spellings(name)...) {
		if zone, err := time.LoadLocation(spelling); err == nil {
			return zone
		}
	}
	return nil
}

// spellings returns the name with each word capitalized, in upper case or in lower case, as in
// US/Eastern and Europe/Isle_of_Man. Package time can't list the zones.
func spellings(name string) []string {
	words := zoneWord.FindAllString(name, -1)
	if len(words) > maxZoneWords || strings.Join(words, "") != name {
		return nil
	}

	all := []string{""}
	for _, word := range words {
		upper, lower := strings.ToUpper(word), strings.ToLower(word)

		var longer []string
		for _, start := range all {
			longer = append(longer, start+upper[:1]+lower[1:], start+upper, start+lower)
		}
		all = longer
	}
	return all
}

// zoneWarning returns "" for UTC and for places, whether or not they change their clocks.
func zoneWarning(zone *time.Location) string {
	if !fixedZone.MatchString(zone.String()) {
		return ""
	}
	return fmt.Sprintf("%s is always UTC%s, without daylight saving time: to follow local time, name a place, "+
		"such as America/New_York or Europe/London", zone, time.Now().In(zone).Format("-07:00"))
}
