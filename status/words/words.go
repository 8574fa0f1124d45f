// Package words is the table of words for the health report. Each file has one subject's entries in the
// manual, and its sentences for the types of package observed.
//
// Only the collector, the views and cmd import it, so that rewording relinks few tests.
package words

import (
	"maps"
	"reflect"
	"slices"

	"kineshim/internal/health"
)

// tables has a table for each subject.
var tables = []table{
	addressesWords,
	backupWords,
	damageWords,
	databasesWords,
	datastoreWords,
	doctorWords,
	hostWords,
	membersWords,
	outageWords,
	podsWords,
	recoveryWords,
	restartsWords,
	takeoverWords,
	volumesWords,
}

// table has the words about one subject.
type table struct {
	entries   entries
	sentences []sentence
}

// entries are the codes' rows in docs/recover/troubleshooting.md, and in shimctl explain. They are Markdown.
type entries map[health.Code]struct{ Meaning, Remedy string }

// sentence words the conditions whose parameters have one type.
type sentence struct {
	params reflect.Type
	say    func(c health.Condition, params any, r health.Report) health.Condition
}

// on returns the sentence for parameters of type P.
func on[P any](say func(health.Condition, P) health.Condition) sentence {
	return inReport(func(c health.Condition, params P, _ health.Report) health.Condition { return say(c, params) })
}

// inReport is on for a sentence that depends on other conditions. Those may lack their own sentences.
func inReport[P any](say func(health.Condition, P, health.Report) health.Condition) sentence {
	return sentence{reflect.TypeFor[P](), func(c health.Condition, params any, r health.Report) health.Condition {
		return say(c, params.(P), r)
	}}
}

var (
	entryOf    = entries{}
	sentenceOf = map[reflect.Type]sentence{}
)

func init() {
	for _, t := range tables {
		maps.Copy(entryOf, t.entries)
		for _, s := range t.sentences {
			sentenceOf[s.params] = s
		}
	}
}

// Say replaces the conditions' parameters with sentences. Conditions without parameters stay as they are.
func Say(r health.Report) health.Report {
	r = slices.Clone(r)
	for i, c := range r {
		r[i] = sayIn(r, c)
	}
	return r
}

// SayOne is Say for one condition.
func SayOne(c health.Condition) health.Condition { return sayIn(nil, c) }

func sayIn(r health.Report, c health.Condition) health.Condition {
	params := c.Params
	if params == nil {
		return c
	}

	c.Params = nil
	s, known := sentenceOf[reflect.TypeOf(params)]
	if !known { // a test excludes that for package observed, but a report must never crash its member
		return c.Say("%s: %+v", c.Key(), params)
	}
	return s.say(c, params, r)
}
