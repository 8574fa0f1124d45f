package overview

import (
	"slices"
	"strings"

	"kineshim/internal/health/healthcode"
)

// SendsAlarms reports whether one of these kinds of channels carries messages. A heartbeat doesn't.
func SendsAlarms(kinds []string) bool {
	return slices.ContainsFunc(kinds, func(kind string) bool { return kind != "heartbeat" })
}

// alarms names the channels, and also the members if they differ.
func (v view) alarms() Cell {
	const none, unknown = "none", "unknown"

	state := Good
	var texts []string
	members := map[string][]string{} // by text
	for _, m := range v.Members {
		if v.fails(m.Name, healthcode.AlarmsFailing) {
			return Cell{Warn, "a channel is failing: see above"}
		}

		kinds, known := v.AlarmChannels[m.Name]
		text := strings.Join(kinds, ", ")
		switch {
		case !known:
			text = unknown
		case len(kinds) == 0:
			state, text = Unused, none
		case !SendsAlarms(kinds):
			state, text = Unused, "only a heartbeat"
		}

		if members[text] == nil {
			texts = append(texts, text)
		}
		members[text] = append(members[text], m.Name)
	}

	switch {
	case len(members[unknown]) == len(v.Members):
		return Cell{Unknown, unknown}
	case len(members[none]) == len(v.Members) && v.Witness != "":
		return Cell{Unused, "not set up: on a server, sudo shimctl notify add SERVICE"}
	case len(members[none]) == len(v.Members):
		return Cell{Unused, "not set up: sudo shimctl notify add SERVICE"}
	case len(texts) == 1:
		return Cell{state, texts[0]}
	case len(members[unknown]) > 0:
		state = Unknown
	}

	for i, text := range texts {
		texts[i] = text + " on " + strings.Join(members[text], " and ")
	}
	return Cell{state, strings.Join(texts, "; ")}
}
