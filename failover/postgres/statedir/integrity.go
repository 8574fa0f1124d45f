package statedir

import (
	"errors"
	"time"

	"kineshim/failover/postgres"
	"kineshim/internal/damage"
)

// Damage is damaged.json. It remains until a clone replaces the data directory, or a scrub finds
// nothing. Older versions only check whether it exists.
type Damage struct {
	// Pages is the number of checksum failures that an older version counted.
	Pages int64     `json:"pages"`
	At    time.Time `json:"at"`
	Scope string    `json:"scope,omitempty"`
	What  string    `json:"what,omitempty"`
}

func (d *Dir) damagePath() string { return d.Path("damaged.json") }

func (d *Dir) verifiedPath() string { return d.Path("verified.json") }

func (d *Dir) repairPath() string { return d.Path("repaired.json") }

// ReadIntegrity returns what is recorded about the data directory. These files are on the same disk,
// so they may be unreadable: damage then still counts, and the others don't.
func (d *Dir) ReadIntegrity() (found damage.Finding, verified postgres.Verified, repair postgres.Repair) {
	known := Damage{What: "PostgreSQL has found pages with wrong checksums"}
	if there, err := ReadMarker(d.damagePath(), &known); there {
		found = damage.Finding{Scope: damage.ParseScope(known.Scope), What: known.What}
	} else if errors.Is(err, ErrBadMarker) {
		found = damage.Finding{Scope: damage.Files, What: err.Error()}
	}
	if _, err := ReadMarker(d.verifiedPath(), &verified); err != nil {
		verified = postgres.Verified{}
	}
	if _, err := ReadMarker(d.repairPath(), &repair); err != nil {
		repair = postgres.Repair{}
	}
	return found, verified, repair
}

// MarkDamaged records a finding. The zero Finding removes the record.
func (d *Dir) MarkDamaged(f damage.Finding) error {
	if f.Scope == damage.None {
		return RemoveDurably(d.damagePath())
	}
	return d.WriteMarker(d.damagePath(), Damage{At: time.Now().UTC(), Scope: f.Scope.String(), What: f.What})
}

// MarkVerified records a scrub that found no damage.
func (d *Dir) MarkVerified(v postgres.Verified) error { return d.WriteMarker(d.verifiedPath(), v) }

// MarkRepaired records that a clone has replaced damaged data.
func (d *Dir) MarkRepaired(r postgres.Repair) error { return d.WriteMarker(d.repairPath(), r) }

// ForgetIntegrity removes what was recorded about a data directory that has been replaced.
func (d *Dir) ForgetIntegrity() error {
	return errors.Join(RemoveDurably(d.verifiedPath()), RemoveDurably(d.damagePath()))
}
