package decide

import (
	"cmp"

	"kineshim/internal/damage/scope"
)

// Disk is the state of a node's disk and data. The zero Disk has no problem, but isn't Roomy
// either.
type Disk struct {
	// Low: nearly full. Roomy: far from full. Full: PostgreSQL may stop at any moment for lack of
	// space.
	Low, Roomy, Full bool
	// Failing: writes fail.
	Failing bool
	// Damage is what is known to be damaged in this copy of the data.
	Damage scope.Scope
}

const whyDamaged = "its data are damaged"

// unfitToServe returns why a node with this disk must not take over, even if its data are complete;
// "" if it may. A full disk is no reason: the node still answers reads, and refuses writes.
func (d Disk) unfitToServe() string {
	switch {
	case d.Failing:
		return "its disk is not writable"
	case d.Damage > scope.Applications:
		return whyDamaged
	}
	return ""
}

// unfitForSync returns why commits must not wait for a standby with this disk; "" if they may.
func (d Disk) unfitForSync() string {
	if d.Full {
		return "its disk is full"
	}
	return d.unfitToServe()
}

// standbyUnfitForSync returns why commits must not wait for the other node although it streams; "" if
// they may. Damage outside our own databases counts only once its repair can start.
func (in *Input) standbyUnfitForSync() string {
	p := &in.Peer
	if in.repairCanStart(in.Local.Disk, p.Disk) {
		return cmp.Or(p.Disk.unfitForSync(), whyDamaged)
	}
	return cmp.Or(p.Disk.unfitForSync(), p.Replay)
}
