package postmaster

import (
	"errors"
	"testing"
	"time"

	"kineshim/postgres"
)

func TestRecoveryStall_DetectsSleepWithoutProgress(t *testing.T) {
	asleep := func(does string, ticks uint64) startupProcess { return startupProcess{does, true, ticks} }
	busy := func(does string, ticks uint64) startupProcess { return startupProcess{does, false, ticks} }
	const first, second = "recovering 000000010000000000000001", "recovering 000000010000000000000002"
	for name, c := range map[string]struct {
		looks []startupProcess // a second apart; the last one is repeated
		want  bool
	}{
		"asleep": {
			[]startupProcess{asleep(first, 1), asleep(first, 1), asleep(first, 2), asleep(first, 2)}, true,
		},
		"waits for the same file": {
			[]startupProcess{asleep(first, 1), asleep("waiting for "+walFileOf(first), 1), asleep(first, 2),
				asleep(first, 2)}, true,
		},
		"advances to the next file": {
			[]startupProcess{asleep(first, 1), asleep(first, 1), asleep(second, 1), asleep(second, 1)}, false,
		},
		"waits for the disk": {
			[]startupProcess{busy(first, 1), busy(first, 1), busy(first, 1), busy(first, 1)}, false,
		},
		"works": {
			[]startupProcess{asleep(first, 1), asleep(first, 50), asleep(first, 90), asleep(first, 130)}, false,
		},
		"syncs the data before it": {[]startupProcess{asleep("", 1), asleep("", 1), asleep("", 1), asleep("", 1)}, false},
		"began to sleep just now": {
			[]startupProcess{busy(first, 1), asleep(first, 60), asleep(first, 60), asleep(first, 60)}, false,
		},
	} {
		h := &recoveryStall{limit: RecoveryStallAfter}
		now := time.Now()
		var err error
		for i, p := range c.looks {
			err = h.check(p, now.Add(time.Duration(i)*time.Second))
		}
		if errors.Is(err, postgres.ErrWALMissing) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
