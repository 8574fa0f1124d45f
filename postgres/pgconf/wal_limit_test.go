package pgconf

import (
	"testing"

	"kineshim/postgres"
)

func TestWALBudget_ChangesRarely(t *testing.T) {
	budget := int64(0)
	for _, step := range []struct{ availableMB, wantMB int64 }{
		{10_000, 4096}, {1060, 1024}, {1050, 512}, {1060, 512}, {1400, 1024}, {100, 64}, {0, 64},
	} {
		if budget = NextWALBudget(budget, step.availableMB<<20); budget>>20 != step.wantMB {
			t.Errorf("%d MB available: budget %d MB, want %d", step.availableMB, budget>>20, step.wantMB)
		}
	}
}

func TestWALLimit_NeverRaisesASetting(t *testing.T) {
	s := &Writer{
		cfg: &postgres.Config{SlotKeep: "64MB", Settings: map[string]string{"max_wal_size": "48", "wal_keep_size": "1GB"}},
	}
	if got := s.RenderWALLimit(256<<20, WALShare{}); got != "wal_keep_size = 128MB\n" {
		t.Errorf("%q", got)
	}
}

func TestWALLimit_KeepsACheckpointCycleOnAFullDisk(t *testing.T) {
	s := &Writer{cfg: &postgres.Config{SlotKeep: "64MB"}}
	for budget, want := range map[int64]string{2 << 30: "", 1 << 30: "max_wal_size = 32MB\n"} {
		if got := s.RenderWALLimit(budget, WALShare{}); got != want {
			t.Errorf("budget %d: %q, want %q", budget, got, want)
		}
	}
}

func TestWALShare_FitsAboveItsMinimums(t *testing.T) {
	const keep, slotKeep = 64 << 20, 2 << 30
	for available := int64(-3 << 30); available < 8<<30; available += 7 << 20 {
		bytes := NextWALShare(0, available)
		maxWAL, slot := WALShare{Bytes: bytes, SlotBytes: bytes}.limits(keep, slotKeep)

		fits := maxWAL+min(slot, slotKeep) <= max(available, 2*MinSpareWAL)
		slotIsLast := slot >= slotKeep || maxWAL == MinSpareWAL
		if !fits || !slotIsLast || min(maxWAL, slot) < MinSpareWAL {
			t.Fatalf("%d MB available: limits() = %d MB, %d MB", available>>20, maxWAL>>20, slot>>20)
		}
	}
}

func TestWALShare_LowersOnlySpareWAL(t *testing.T) {
	s := &Writer{cfg: &postgres.Config{SlotKeep: "2GB", Settings: map[string]string{"wal_keep_size": "1GB"}}}
	for share, want := range map[WALShare]string{
		{Bytes: 3 << 30, SlotBytes: 3 << 30}: "",
		{Bytes: 1}:                           "max_wal_size = 256MB\n",
		{Bytes: 1, SlotBytes: 1}:             "max_wal_size = 256MB\nmax_slot_wal_keep_size = 256MB\n",
	} {
		if got := s.RenderWALLimit(4<<30, share); got != want {
			t.Errorf("RenderWALLimit(%+v) = %q, want %q", share, got, want)
		}
	}
}
