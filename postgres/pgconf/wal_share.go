package pgconf

import "math"

const (
	// MinSpareWAL is the least that applications leave for recycled WAL, and for the standby's slot.
	MinSpareWAL = 256 << 20
	// walShareStep is the unit of a WALShare.
	walShareStep = 128 << 20
)

// WALShare is the space that the WAL can take without stopping applications' writes. The zero value
// limits nothing. It never lowers wal_keep_size, which a rewind needs.
type WALShare struct {
	Bytes int64
	// SlotBytes replaces Bytes for the standby's slot; 0: the slot doesn't give way.
	SlotBytes int64
}

// NextWALShare rounds the available bytes down. The result rises only with half a step to spare, so
// that it changes rarely.
func NextWALShare(current, available int64) int64 {
	fitting := func(n int64) int64 { return max((n-walMargin)/walShareStep, 1) * walShareStep }
	return min(fitting(available), max(current, fitting(available-walShareStep/2)))
}

// limits returns the highest max_wal_size and max_slot_wal_keep_size. Recycled WAL gives way first,
// because that only costs checkpoints, while a lost slot costs a clone.
func (s WALShare) limits(configuredKeep, configuredSlot int64) (maxWAL, slot int64) {
	maxWAL, slot = math.MaxInt64, math.MaxInt64
	if s.Bytes > 0 {
		maxWAL = min(s.Bytes/2, s.Bytes-configuredKeep)
	}
	if s.SlotBytes > 0 {
		slot = s.SlotBytes - MinSpareWAL
		maxWAL = min(maxWAL, s.Bytes-min(slot, configuredSlot))
	}
	return max(maxWAL, MinSpareWAL), max(slot, MinSpareWAL)
}
