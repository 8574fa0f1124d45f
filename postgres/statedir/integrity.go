package statedir

import (
	"errors"
	"time"

	"kineshim/internal/damage"
	"kineshim/postgres"
)

// Damage is damaged.json. It remains until a clone replaces the data directory, or all findings are
// withdrawn. Releases before 0.4.0 only check whether it exists, and 0.4.0 reads Scope and What.
type Damage struct {
	// Pages is the number of checksum failures that an older version counted.
	Pages int64     `json:"pages"`
	At    time.Time `json:"at"`
	Scope string    `json:"scope,omitempty"`
	What  string    `json:"what,omitempty"`
	// Findings is empty before 0.5.0.
	Findings damage.Verdict `json:"findings,omitempty"`
}

func (d Damage) verdict() damage.Verdict {
	if len(d.Findings) > 0 {
		return d.Findings
	}
	return damage.Verdict{{Scope: damage.ParseScope(d.Scope), What: d.What}}
}

func (d *Dir) damagePath() string { return d.Path("damaged.json") }

func (d *Dir) verifiedPath() string { return d.Path("verified.json") }

func (d *Dir) repairPath() string { return d.Path("repaired.json") }

// ReadDamage returns the recorded verdict. Its file is on the same disk, so an unreadable one counts as
// damage. After a shortage or a permission error, the verdict is unknown.
func (d *Dir) ReadDamage() (damage.Verdict, error) {
	known := Damage{What: "PostgreSQL has found pages with wrong checksums"}
	exists, err := ReadMarker(d.damagePath(), &known)
	switch {
	case damage.LacksResources(err), damage.LacksAccess(err):
		return nil, err
	case err != nil:
		return damage.Verdict{{Scope: damage.Files, What: err.Error()}}, nil
	case exists:
		return known.verdict(), nil
	}
	return nil, nil
}

// ReadScrubAndRepair returns the last clean scrub and the last repair. One whose file is unreadable doesn't count.
func (d *Dir) ReadScrubAndRepair() (verified postgres.Verified, repair postgres.Repair) {
	if _, err := ReadMarker(d.verifiedPath(), &verified); err != nil {
		verified = postgres.Verified{}
	}
	if _, err := ReadMarker(d.repairPath(), &repair); err != nil {
		repair = postgres.Repair{}
	}
	return verified, repair
}

// MarkDamaged records a verdict. An empty one removes the record.
func (d *Dir) MarkDamaged(v damage.Verdict) error {
	if len(v) == 0 {
		return RemoveDurably(d.damagePath())
	}
	return d.WriteMarker(d.damagePath(),
		Damage{At: time.Now().UTC(), Scope: v.Scope().String(), What: v.Worst().What, Findings: v})
}

// MarkVerified records a scrub that found no damage.
func (d *Dir) MarkVerified(v postgres.Verified) error { return d.WriteMarker(d.verifiedPath(), v) }

// MarkRepaired records how damage has ended.
func (d *Dir) MarkRepaired(r postgres.Repair) error { return d.WriteMarker(d.repairPath(), r) }

// ForgetIntegrity removes what was recorded about a data directory that has been replaced.
func (d *Dir) ForgetIntegrity() error {
	return errors.Join(RemoveDurably(d.verifiedPath()), RemoveDurably(d.damagePath()))
}
