package damage

import (
	"fmt"
	"slices"

	"kineshim/internal/record"
)

const corruptWALEvidence = "%d-%d"

// CorruptWAL is the finding of a standby that has acknowledged WAL up to end, but can replay it only
// up to at. Unlike other lost WAL, it leaves the data as it was at that position.
func CorruptWAL(at, end record.LSN, why string) Finding {
	return Finding{
		Scope: Keys, Check: LostWAL, Evidence: fmt.Sprintf(corruptWALEvidence, at, end),
		What: fmt.Sprintf("the WAL from %s to %s was acknowledged, but can't be replayed (%s)", at, end, why),
	}
}

// IsCorruptWAL reports whether CorruptWAL has made the finding.
func (f Finding) IsCorruptWAL() bool { return f.Check == LostWAL && f.Evidence != "" }

// HasCorruptWAL reports whether CorruptWAL has made any of the findings.
func (v Verdict) HasCorruptWAL() bool { return slices.ContainsFunc(v, Finding.IsCorruptWAL) }

// Unreplayable returns the positions that CorruptWAL was given, or zeros for any other finding.
func (f Finding) Unreplayable() (at, end record.LSN) {
	if _, err := fmt.Sscanf(f.Evidence, corruptWALEvidence, &at, &end); err != nil || !f.IsCorruptWAL() {
		return 0, 0
	}
	return at, end
}
