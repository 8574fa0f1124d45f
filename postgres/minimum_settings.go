package postgres

import (
	"math"
	"strconv"
	"strings"
)

// Minimums are the settings that must not be smaller on a standby than on its primary. They size
// the shared memory in which a standby tracks the primary's transactions and locks. With less,
// PostgreSQL refuses to start, or pauses its replay when the primary's settings grow. pg_control
// has the values with which the data was last written, on whichever node.
//
// Every start is a standby's, so these settings never shrink: a primary runs with what pg_control
// required when it started, and records those values again.
type Minimums struct {
	MaxConnections, MaxWorkerProcesses, MaxWALSenders, MaxPreparedTransactions, MaxLocksPerTransaction int
}

// MinimumSetting is one such setting.
type MinimumSetting struct {
	// Setting is its name in PostgreSQL, and label its name in pg_controldata.
	Setting, label string
	// Default is the value when the operator sets none: kineshim's, or else PostgreSQL's default in
	// versions 14 to 18.
	Default int
	Field   func(*Minimums) *int
}

var MinimumSettings = []MinimumSetting{
	{
		"max_connections", "max_connections setting", DefaultMaxConnections,
		func(m *Minimums) *int { return &m.MaxConnections },
	},
	{"max_worker_processes", "max_worker_processes setting", 8, func(m *Minimums) *int { return &m.MaxWorkerProcesses }},
	{"max_wal_senders", "max_wal_senders setting", 10, func(m *Minimums) *int { return &m.MaxWALSenders }},
	{
		"max_prepared_transactions", "max_prepared_xacts setting", 0,
		func(m *Minimums) *int { return &m.MaxPreparedTransactions },
	},
	{
		// PostgreSQL 19 has 128, so this must depend on the version once 19 is supported.
		"max_locks_per_transaction", "max_locks_per_xact setting", 64,
		func(m *Minimums) *int { return &m.MaxLocksPerTransaction },
	},
}

// ParseMinimums reads them from pg_controldata's lines. A missing one has no minimum.
func ParseMinimums(fields map[string]string) Minimums {
	var m Minimums
	for _, x := range MinimumSettings {
		*x.Field(&m), _ = strconv.Atoi(fields[x.label])
	}
	return m
}

// Raised is a setting that is larger than configured, because the data requires it.
type Raised struct {
	Name string
	// Set is the value in postgres.settings; "": there is none, and the data comes from a node with
	// more than the default.
	Set string
	// To is the value with which PostgreSQL runs.
	To int
}

// Raise returns the settings that are below the minimums.
func (m Minimums) Raise(settings map[string]string) []Raised {
	var raised []Raised
	for _, x := range MinimumSettings {
		have, set := x.Default, settings[x.Setting]
		if set != "" {
			have = ParseInteger(set)
		}
		if need := *x.Field(&m); have < need {
			raised = append(raised, Raised{x.Setting, set, need})
		}
	}
	return raised
}

// ParseInteger reads a number as PostgreSQL does in its configuration: decimal, hexadecimal, octal,
// or with a fraction, which is rounded. Other forms were rejected earlier.
func ParseInteger(text string) int {
	text = strings.TrimSpace(text)
	if n, err := strconv.ParseInt(text, 0, 32); err == nil {
		return int(n)
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return 0
	}
	return int(math.RoundToEven(f))
}
