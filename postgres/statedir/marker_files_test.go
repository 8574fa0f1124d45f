package statedir

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/osuser"
)

func TestReadMarker_DetectsEveryFlippedBit(t *testing.T) {
	d := New(&postgres.Config{}, osuser.User{UID: os.Getuid(), GID: os.Getgid()})
	path := filepath.Join(t.TempDir(), "promotion.json")
	want := postgres.Promotion{Epoch: 3, FromTimeline: 1, Timeline: 2, SwitchLSN: 1 << 40}
	if err := d.WriteMarker(path, want); err != nil {
		t.Fatal(err)
	}
	intact, err := os.ReadFile(path)
	var asOlderVersion, got postgres.Promotion
	if err := errors.Join(err, json.Unmarshal(intact, &asOlderVersion)); err != nil || asOlderVersion != want {
		t.Fatalf("an older version reads %+v, %v", asOlderVersion, err)
	}
	if _, err := ReadMarker(path, &got); err != nil || got != want {
		t.Fatalf("read %+v, %v", got, err)
	}
	for bit := range len(intact) * 8 {
		intact[bit/8] ^= 1 << (bit % 8)
		if decodeMarker(intact, &got) == nil {
			t.Errorf("accepted %s", intact)
		}
		intact[bit/8] ^= 1 << (bit % 8)
	}
}
