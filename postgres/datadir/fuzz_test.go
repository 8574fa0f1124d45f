package datadir_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/statedir"
)

// FuzzMarkers checks that the markers beside the data directory are read as they were written, or
// return an error. A damaged marker is never accepted as valid.
func FuzzMarkers(f *testing.F) {
	for _, v := range []any{
		statedir.DataMarker{Complete: true, What: "initdb", SystemID: 1 << 63},
		statedir.DataMarker{What: "rewind", NeedsUpstream: true},
		postgres.Promotion{Epoch: 3, FromTimeline: 1, Timeline: 2, SwitchLSN: 1 << 40},
	} {
		b, err := json.Marshal(v)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
		f.Add(b[:len(b)-1])
	}
	f.Add([]byte{})
	path := filepath.Join(f.TempDir(), "data.json")
	f.Fuzz(func(t *testing.T, b []byte) {
		var data statedir.DataMarker
		var promotion postgres.Promotion
		for _, v := range []any{&data, &promotion} {
			if err := os.WriteFile(path, b, 0o600); err != nil {
				t.Fatal(err)
			}
			there, err := statedir.ReadMarker(path, v)
			if err != nil {
				if there {
					t.Fatal("an unreadable marker was reported as present")
				}
				continue
			}
			if !there || !json.Valid(b) {
				t.Fatalf("invalid JSON was accepted: %q", b)
			}
			written, err := json.Marshal(v)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, written, 0o600); err != nil {
				t.Fatal(err)
			}
			again := map[any]any{&data: new(statedir.DataMarker), &promotion: new(postgres.Promotion)}[v]
			if _, err := statedir.ReadMarker(path, again); err != nil {
				t.Fatal(err)
			}
			if twice, err := json.Marshal(again); err != nil || string(twice) != string(written) {
				t.Fatalf("%s became %s, %v", written, twice, err)
			}
		}
	})
}

// FuzzControl checks that pg_controldata's output is parsed completely, or returns an error.
func FuzzControl(f *testing.F) {
	const some = `Database system identifier:           7400000000000000000
Database cluster state:               in production
Latest checkpoint location:           0/1500028
Latest checkpoint's TimeLineID:       1
Minimum recovery ending location:     0/0
Min recovery ending loc's timeline:   0
Bytes per WAL segment:                16777216
`
	f.Add(some)
	f.Add("WARNING: Calculated CRC checksum does not match value stored in file.\n" + some)
	f.Add("")
	var good postgres.DataState
	if err := good.ParseControl(some); err != nil { // otherwise nothing would ever be checked
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, out string) {
		var d postgres.DataState
		if d.ParseControl(out) == nil && (d.Timeline < d.CheckpointTimeline || len(out) < len("Bytes per WAL segment")) {
			t.Fatalf("%+v", d)
		}
		_, _, _ = pgexec.ParseKilobytes(out)
	})
}
