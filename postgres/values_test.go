package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestValidateApplicationName(t *testing.T) {
	for name, good := range map[string]bool{
		"shop": true, "_x9": true, strings.Repeat("a", 63): true, strings.Repeat("a", 64): false, "": false, "9x": false,
		"Shop": false, "a-b": true, "-a": false, Staging: false, Exchanged: false, `a"b`: false,
		"a b": false, "kine": false, "kineshim": false, "kineshim_repl": false, "kubernetes": false, "postgres": false,
		"template1": false, "all": false,
		"sameuser": false, "replication": false, "public": false, "pg_read_all_data": false, "a\n": false,
	} {
		if err := ValidateApplicationName(name); (err == nil) != good {
			t.Errorf("%q: %v", name, err)
		}
	}
	if err := ValidateApplications([]Application{{Database: "all", User: "x;y"}}); err == nil ||
		strings.Count(fmt.Sprint(err), "\n") != 2 {
		t.Errorf("not all errors are reported: %v", err)
	}
}

func TestParseControl(t *testing.T) {
	const output = `pg_control version number:            1300
Database system identifier:           7710292290503288088
Database cluster state:               shut down in recovery
Latest checkpoint location:           0/2000060
Latest checkpoint's TimeLineID:       2
Minimum recovery ending location:     16/B374D848
Min recovery ending loc's timeline:   3
Bytes per WAL segment:                16777216
`
	var d DataState
	check(t, "parse", d.ParseControl(output))
	want := DataState{
		SystemID: 7710292290503288088, Timeline: 3, CheckpointTimeline: 2, ControlState: "shut down in recovery",
		MinRecovery: 0x16B374D848, Checkpoint: 0x2000060, WALSegmentBytes: 16 << 20,
	}
	if diff := cmp.Diff(want, d); diff != "" {
		t.Error(diff)
	}
	if err := d.ParseControl("WARNING: Calculated CRC checksum does not match value stored in file.\n" +
		output); err == nil {
		t.Error("a damaged file is accepted")
	}
	if err := d.ParseControl(strings.Replace(output, "TimeLineID", "Zeitlinie", 1)); err == nil {
		t.Error("a missing field is accepted")
	}
}

func TestMinimums_Raise(t *testing.T) {
	have := Minimums{MaxConnections: 200, MaxWorkerProcesses: 8, MaxWALSenders: 20, MaxLocksPerTransaction: 64}
	for _, c := range []struct {
		name     string
		settings map[string]string
		want     []Raised
	}{
		{"the usual values", nil, []Raised{{"max_wal_senders", "", 20}}},
		{"more than before", map[string]string{"max_connections": "201"}, []Raised{{"max_wal_senders", "", 20}}},
		{"less than before", map[string]string{"max_connections": " 199 "},
			[]Raised{{"max_connections", " 199 ", 200}, {"max_wal_senders", "", 20}}},
		{"octal", map[string]string{"max_connections": "0310", "max_worker_processes": "010"},
			[]Raised{{"max_wal_senders", "", 20}}},
	} {
		if d := cmp.Diff(c.want, have.Raise(c.settings)); d != "" {
			t.Errorf("%s: %s", c.name, d)
		}
	}
}
