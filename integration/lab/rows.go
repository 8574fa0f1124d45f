package lab

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
)

// Row is one failure scenario. A is the primary, B the standby, W the witness.
type Row struct {
	// Number identifies the row, such as 19 or 53a.
	Number string
	// Failure is what fails, Expected the correct behavior, and Serves the node that serves
	// afterwards.
	Failure, Expected, Serves string
	// Run injects the failure and makes the checks that are specific to it. The lab then heals what
	// is still broken, and checks all guarantees. Nil: the failure can't be injected here, or would
	// take too long, and only the simulation covers it.
	Run func(*Trial)
}

// Values of Serves that several rows share.
const (
	soloA = "A (S1)"
	aOrB  = "A or B"
)

// Rows are all scenarios, in the order of their IDs.
var Rows = slices.SortedFunc(slices.Values(slices.Concat(processRows, networkRows, vipRows, lanRows, diskRows,
	clockRows, identityRows, dataRows, lossRows, timingRows, aloneRows, packageRows, slowRows, renewalRows, spaceRows,
	restartRows, armedRows, applicationRows, addressRows, bulkRows, remoteRows, unreachableRows, uplinkRows,
	shutdownRows, copyRows, applicationTLSRows)), byNumber)

// byNumber orders rows by their number, then by their letter.
func byNumber(a, b Row) int {
	digits := func(r Row) int { return len(strings.TrimRightFunc(r.Number, unicode.IsLetter)) }
	return cmp.Or(digits(a)-digits(b), strings.Compare(a.Number, b.Number))
}

// quick rows are part of every run of the tests.
var quick = []string{"6", "13", "16", "19", "57"}

// loopback rows only send signals, so they also run without hosts. There a power cut is a kill, and
// the checks of virtual addresses are skipped. They are part of every run of the tests, too.
var loopback = []string{"1", "2", "6", "7", "8", "9", "10", "11", "13", "14", "15", "50", "52"}

// LoopbackRows returns the rows to run with Options.Loopback. With exceptQuick, it leaves out those
// that the tests run on hosts.
func LoopbackRows(exceptQuick bool) []Row {
	return slices.DeleteFunc(slices.Clone(Rows), func(r Row) bool {
		return !slices.Contains(loopback, r.Number) || exceptQuick && slices.Contains(quick, r.Number)
	})
}

// ownClusters are for rows that need a cluster with a special setup.
var ownClusters = map[string]Change{
	"36": fakeClocks,
	"46": Settings(
		"postgres: {slot_keep: 64MB, settings: {wal_keep_size: \"0\", max_wal_size: 64MB, min_wal_size: 32MB}}\n"),
	"47":  Settings("certificate_lifetime: " + certificateLife.String() + "\n"),
	"78":  ownPostgres,
	"80c": Settings(""), // it raises the cluster's level
	"80d": fakeClocks,
	"80e": fakeClocks,
	"81a": Settings(""), // its WAL and its table start small
	"81b": ownResolver,
	"81c": ownResolver,
	"81d": ownResolver,
	"81e": Settings(""), // these three edit the configuration
	"81f": Settings(""),
	"81g": Settings(""),
	"84":  Settings(""), // it loses writes
	"89":  withClientNetwork,
	"92a": withDatabases,
	"92b": withDatabases,
	"92c": withDatabases,
	"93a": Settings("postgres: {settings: {autovacuum_naptime: 1h}}\n"), // it leaves the work to the engine's vacuum
	"93b": withUnpacedScrubs,
	"93c": withDatabases,
	"93d": withDatabases,
	"94a": withRemoteWitness,
	"94b": withRemoteWitness,
	"94c": withRemoteWitness,
	"94d": withRemoteWitness,
	"94e": withRemoteWitness,
	"94f": withRemoteWitness,
	"94g": withRemoteWitness,
	"94h": withRemoteWitness,
	"94i": withRemoteWitness,
	"94j": withRemoteWitness,
	"95a": withRemoteWitness,
	"95b": withRemoteWitness,
	"95c": Settings(""), // it may leave wrong entries in neighbor tables
	"96a": withRemoteWitness,
	"96b": withRemoteWitness,
	"96c": withRemoteWitness,
	"98a": withRemoteWitness,
	"98b": withRemoteWitness,
	"98c": withRemoteWitness,
	"98d": withRemoteWitness,
	"98e": withRemoteWitness,
	"98f": withRemoteWitness,
	"98g": withRemoteWitness,
	"99a": Settings(""), // it changes the cluster settings
}

// onLargeDisks are those of ownClusters that need Options.largeDisks.
var onLargeDisks = []string{"93a", "93b"}

// Choose returns the rows with the given numbers, such as 19,53a; without any, all that can be run,
// or only the quick ones.
func Choose(numbers string, onlyQuick bool) ([]Row, error) {
	var rows []Row
	for _, n := range strings.FieldsFunc(numbers, func(r rune) bool { return r == ',' || r == ' ' }) {
		i := slices.IndexFunc(Rows, func(r Row) bool { return r.Number == n })
		if i < 0 || Rows[i].Run == nil {
			return nil, fmt.Errorf("there is no lab row %q, or only the simulation covers it", n)
		}
		rows = append(rows, Rows[i])
	}
	if len(rows) > 0 {
		return rows, nil
	}
	var special []Row // each replaces the cluster that the others share
	for _, r := range Rows {
		switch {
		case r.Run == nil || onlyQuick && !slices.Contains(quick, r.Number):
		case ownClusters[r.Number] != nil:
			special = append(special, r)
		default:
			rows = append(rows, r)
		}
	}
	return append(rows, special...), nil
}

// Run runs a row.
func (l *Lab) Run(ctx context.Context, row Row) Result {
	l.largeDisks = slices.Contains(onLargeDisks, row.Number)
	what := fmt.Sprintf("%s\n  expected: %s; serves afterwards: %s", row.Failure, row.Expected, row.Serves)
	return l.Try(ctx, "row"+row.Number, what, ownClusters[row.Number], func(t *Trial) {
		t.Run(t.hold(time.Second, 300*time.Millisecond)) // warm up the load
		row.Run(t)
		t.Finish()
	})
}
