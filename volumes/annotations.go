package volumes

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"kineshim/internal/cli/textinput"
	"kineshim/workloads/rules"
)

// The annotations of a claim that have values. Whatever is invalid in them is ignored, so that the
// claim keeps its hourly and complete backups. AnnotationErrors reports it.
const (
	IntervalAnnotation = "kineshim/backup-interval"
	ExcludeAnnotation  = "kineshim/backup-exclude"
)

// RecoverAnnotation has the period whose changes the claim's owner accepts to lose, so that the
// application returns by itself when its server is lost.
const RecoverAnnotation = rules.RecoverAnnotation

// SyncAnnotation is briefly set on a claim by a restore.
const SyncAnnotation = "kineshim/sync"

// backupsPerLoss lets one backup fail, and the next one be slow, within the accepted loss.
const backupsPerLoss = 3

// DefaultInterval is that of a claim without a valid IntervalAnnotation.
const DefaultInterval = time.Hour

const (
	// minInterval leaves gaps between backups, without which the repository is never pruned.
	minInterval = 5 * time.Minute
	maxInterval = 31 * 24 * time.Hour
)

var (
	namedIntervals = map[string]string{"hourly": "1h", "daily": "1d", "weekly": "1w"}
	intervalTerm   = regexp.MustCompile(`^(\d{1,7}(?:\.\d+)?) *([a-z]+) *`)
	intervalUnits  = map[time.Duration][]string{
		time.Second:        {"s", "sec", "secs", "second", "seconds"},
		time.Minute:        {"m", "min", "mins", "minute", "minutes"},
		time.Hour:          {"h", "hr", "hrs", "hour", "hours"},
		24 * time.Hour:     {"d", "day", "days"},
		7 * 24 * time.Hour: {"w", "week", "weeks"},
	}
)

func (v Volume) annotation(key string) string {
	if v.PVC == nil {
		return ""
	}
	return strings.TrimSpace(v.PVC.Annotations[key])
}

// Interval returns the time between the volume's scheduled backups.
func (v Volume) Interval() time.Duration {
	interval, _ := parseInterval(v.annotation(IntervalAnnotation))
	if loss := v.PlannedLoss(); loss > 0 {
		return min(interval, loss/backupsPerLoss)
	}
	return interval
}

// Quote quotes an annotation's value, and points out a character that isn't what it looks like.
func Quote(value string) string {
	if what, found := textinput.FirstLookalike(value); found {
		return fmt.Sprintf("%.80q (with %s)", value, what)
	}
	return fmt.Sprintf("%.80q", value)
}

// parseInterval returns DefaultInterval with its error.
func parseInterval(text string) (time.Duration, error) {
	if text == "" {
		return DefaultInterval, nil
	}
	if interval := parseDuration(text, minInterval); interval > 0 {
		return interval, nil
	}
	return DefaultInterval, fmt.Errorf("%s is %s, so the backups are hourly: use a duration from 5m to 31d, such as 6h",
		IntervalAnnotation, Quote(text))
}

// parseDuration returns 0 for a text that is invalid or out of range.
func parseDuration(text string, shortest time.Duration) time.Duration {
	rest := strings.ToLower(text)
	if named, found := namedIntervals[strings.TrimPrefix(rest, "@")]; found {
		rest = named
	}

	var sum float64
	for rest != "" {
		term := intervalTerm.FindStringSubmatch(rest)
		if term == nil || intervalUnit(term[2]) == 0 {
			return 0
		}
		count, _ := strconv.ParseFloat(term[1], 64) // intervalTerm only matches numbers
		sum += count * float64(intervalUnit(term[2]))
		rest = rest[len(term[0]):]
	}

	if sum < float64(shortest) || sum > float64(maxInterval) {
		return 0
	}
	return time.Duration(sum)
}

func intervalUnit(name string) time.Duration {
	for unit, names := range intervalUnits {
		if slices.Contains(names, name) {
			return unit
		}
	}
	return 0
}

// ExcludedPaths returns what backups leave out, as patterns for path.Match that are relative to the
// volume's root.
func (v Volume) ExcludedPaths() []string {
	patterns, _ := parseExcluded(v.annotation(ExcludeAnnotation))
	return patterns
}

// parseExcluded splits at commas and line breaks, but not at spaces, which names may contain. It
// returns no patterns with an error, because a list that was misread could exclude the wrong files.
func parseExcluded(text string) (patterns []string, err error) {
	isJSON := strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]")
	if isJSON {
		text = text[1 : len(text)-1]
	}

	for item := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		item = strings.Trim(strings.TrimPrefix(strings.TrimSpace(item), "- "), `"'`)
		if item == "" {
			continue
		}

		pattern := path.Clean(strings.TrimLeft(item, "/"))
		if dir, found := strings.CutSuffix(pattern, "/**"); found {
			pattern = dir + "/*"
		}
		if why := whyInvalid(item, pattern); why != "" {
			return nil, fmt.Errorf("%s is ignored, because %.80q %s: list paths within the volume, such as cache,logs/*.gz",
				ExcludeAnnotation, item, why)
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}

// whyInvalid returns "" for a usable item of ExcludeAnnotation. pattern is its normal form.
func whyInvalid(item, pattern string) string {
	_, syntaxErr := path.Match(pattern, "")
	switch {
	case slices.Contains(strings.Split(item, "/"), ".."):
		return `contains ".."`
	case pattern == "." || strings.Trim(pattern, "*/") == "":
		return "would exclude everything"
	case item == "true" || item == "false":
		return "is not a path"
	case syntaxErr != nil || strings.HasPrefix(item, "!") || strings.Contains(pattern, "**") ||
		strings.ContainsAny(pattern, "{}"):
		return "is not a supported pattern"
	}
	return ""
}

// AnnotationErrors describes the claim's annotations that are ignored because they are invalid.
func (v Volume) AnnotationErrors() (all []error) {
	if _, err := parseInterval(v.annotation(IntervalAnnotation)); err != nil {
		all = append(all, err)
	}
	if _, err := parseExcluded(v.annotation(ExcludeAnnotation)); err != nil {
		all = append(all, err)
	}
	if v.annotation(RecoverAnnotation) != "" && v.WantsRecovery() && v.AcceptedLoss() == 0 {
		all = append(all, errors.New("the claim "+v.WhyNoRecovery()))
	}
	if v.PVC == nil {
		return all
	}

	for _, key := range []string{BackupAnnotation, PauseAnnotation} {
		value := v.PVC.Annotations[key]
		if value != "" && !textinput.IsOff(value) && !textinput.IsOn(value) {
			all = append(all, fmt.Errorf("%s is %s, which is ignored: use false or true", key, Quote(value)))
		}
	}

	typed := v.PVC.ObjectMeta
	typed.Annotations = maps.Clone(typed.Annotations)
	delete(typed.Annotations, SyncAnnotation)

	valid := []string{BackupAnnotation, PauseAnnotation, IntervalAnnotation, ExcludeAnnotation, RecoverAnnotation}
	for _, problem := range rules.IgnoredKeys(typed, valid...) {
		all = append(all, errors.New(problem))
	}
	return all
}
