package explaincmd

import (
	"slices"
	"strings"

	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/cli/textinput"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/alarm"
	"kineshim/status/words"
)

// catalog has explanations. It is the output of -o json.
type catalog struct {
	Codes  []codeEntry  `json:"codes"`
	Alarms []alarmEntry `json:"alarms"`
	Terms  []termEntry  `json:"terms"`
	Alerts []termEntry  `json:"alerts"`
}

type codeEntry struct {
	Code health.Code `json:"code"`
	// DoctorOnly means that it is in no health report. It then has no impact.
	DoctorOnly bool          `json:"doctorOnly,omitempty"`
	Impact     health.Impact `json:"impact,omitempty"`
	// Alarm is the kind of alarm that it causes; "": none.
	Alarm string `json:"alarm,omitempty"`
	words.Explanation
}

type alarmEntry struct {
	Kind  alarm.Kind    `json:"kind"`
	Codes []health.Code `json:"codes"`
	words.Explanation
}

func newCatalog(manual health.Manual) catalog {
	c := catalog{Terms: glossary(manual), Alerts: alerts(manual)}
	for _, code := range healthcode.All() {
		check, doctorOnly := healthcode.Lookup(code), slices.Contains(healthcode.DoctorOnly, code)
		explanation, _ := words.Explain(manual, code) // every code is known
		c.Codes = append(c.Codes, codeEntry{code, doctorOnly, check.Impact, check.Alarm, explanation})
	}

	for _, kind := range slices.Sorted(slices.Values(alarm.Kinds())) {
		c.Alarms = append(c.Alarms, alarmEntry{kind, kind.Codes(), kind.Explain(manual)})
	}
	return c
}

// names returns the codes and kinds, sorted.
func (c catalog) names() []string {
	var names []string
	for _, e := range c.Codes {
		names = append(names, string(e.Code))
	}
	for _, e := range c.Alarms {
		names = append(names, string(e.Kind))
	}

	slices.Sort(names)
	return slices.Compact(names)
}

// allNames returns the names of all entries, sorted.
func (c catalog) allNames() []string {
	names := c.names()
	for _, e := range slices.Concat(c.Terms, c.Alerts) {
		names = append(names, e.Name)
	}

	slices.Sort(names)
	return slices.Compact(names)
}

// reporter returns the command that shows the current problems with these codes.
func (c catalog) reporter() string {
	if slices.ContainsFunc(c.Codes, func(e codeEntry) bool { return e.DoctorOnly }) {
		return "doctor"
	}
	return "status"
}

// find returns the entries with these names, or all entries if there are no names.
func (c catalog) find(names []string) (catalog, error) {
	if len(names) == 0 {
		return c, nil
	}

	known := c.allNames()
	if phrase := strings.Join(names, " "); slices.Contains(known, phrase) { // such as: in sync
		names = []string{phrase}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return catalog{}, unknownName(name, names, known)
		}
	}

	isOtherTerm := func(e termEntry) bool { return !slices.Contains(names, e.Name) }
	return catalog{
		Terms:  slices.DeleteFunc(slices.Clone(c.Terms), isOtherTerm),
		Alerts: slices.DeleteFunc(slices.Clone(c.Alerts), isOtherTerm),
		Codes: slices.DeleteFunc(slices.Clone(c.Codes), func(e codeEntry) bool {
			return !slices.Contains(names, string(e.Code))
		}),
		Alarms: slices.DeleteFunc(slices.Clone(c.Alarms), func(e alarmEntry) bool {
			return !slices.Contains(names, string(e.Kind))
		}),
	}, nil
}

// unknownName returns the error for one of the arguments.
func unknownName(name string, args, known []string) error {
	similar := similarNames(name, known)

	// A headline, such as NOT ARMED, arrives as several arguments.
	phrase := strings.Join(args, " ")
	if whole := textinput.Typos(phrase, known); name == args[0] && len(whole) > 0 {
		name, similar = phrase, whole
	}

	if len(similar) == 0 {
		return exitcode.Errorf(exitcode.Usage, "%q is unknown to this release. To list what it knows: shimctl explain", name)
	}
	return exitcode.Errorf(exitcode.Usage, "%q is no code, alarm kind, term or alert. Did you mean:\n  shimctl explain %s",
		name, strings.Join(similar, "\n  shimctl explain "))
}

// minFragment is the length from which a part of a name is worth searching for.
const minFragment = 3

// similarNames returns the names of which text is a misspelling or a part, or which it contains.
func similarNames(text string, known []string) []string {
	if typos := textinput.Typos(text, known); len(typos) > 0 {
		return typos
	}

	fragment := textinput.Normalize(text)
	var similar []string
	for _, name := range known {
		isPart := len(fragment) >= minFragment && strings.Contains(textinput.Normalize(name), fragment)
		isPasted := slices.Contains(strings.FieldsFunc(text, isSeparator), name) // as in "code: disk_trouble (node1)"
		if isPart || isPasted {
			similar = append(similar, name)
		}
	}
	return similar
}

func isSeparator(r rune) bool { return strings.ContainsRune(" ,:()[]`\"", r) }
