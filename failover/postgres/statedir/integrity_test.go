package statedir

import (
	"encoding/json"
	"slices"
	"testing"

	"kineshim/internal/damage"
)

func TestDamage_OfEachReleaseIsRead(t *testing.T) {
	for stored, want := range map[string]damage.Finding{
		`{"pages": 2}`: {Scope: damage.Files},
		`{"pages": 0, "scope": "keys", "what": "EIO"}`: {Scope: damage.Keys, What: "EIO"},
		`{"scope": "templates", "what": "page", "findings": [{"scope": "templates", "what": "page",
			"check": "file_scrub", "database": "template0", "file": "base/4/1255", "evidence": "e"}]}`: {
			Scope: damage.Templates, What: "page", Check: damage.FileScrub, Evidence: "e",
			Place: damage.Place{Database: "template0", File: "base/4/1255"},
		},
	} {
		var d Damage
		if err := json.Unmarshal([]byte(stored), &d); err != nil || !slices.Equal(d.verdict(), damage.Verdict{want}) {
			t.Errorf("%s: %#v, %v", stored, d.verdict(), err)
		}
	}
}
