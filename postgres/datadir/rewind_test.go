package datadir

import (
	"testing"

	"kineshim/internal/record"
)

func TestRewindPlan_RefusesToKeepRecoveryWAL(t *testing.T) {
	for line, back := range map[string]record.LSN{
		"pg_rewind: servers diverged at WAL location 0/3000098 on timeline 2":                  0,
		"pg_rewind: no rewind required":                                                        0,
		"pg_rewind: rewinding from last common checkpoint at 0/2000060 on timeline 2":          0x2000060,
		"pg_rewind: rewinding from last common checkpoint at 1/0A000060 on timeline 2 (in 18)": 0x10A000060,
		"pg_rewind: rewinding from last common checkpoint at nowhere on timeline 2":            0,
	} {
		var p rewindPlan
		p.read(line)
		if p.common != back {
			t.Errorf("%s: %s", line, p.common)
		}
	}
	for _, c := range []struct {
		common, checkpoint record.LSN
		good               bool
	}{{0, 100, false}, {101, 100, false}, {100, 100, true}, {50, 100, true}} {
		if err := (rewindPlan{common: c.common}).checkRewindsTo(c.checkpoint); (err == nil) != c.good {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
