package recovery

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kineshim/internal/fsutil"
)

// LapseFile carries the obstacles' durations from one scheduled run to the next. It is in memory, so
// that a full disk doesn't stop the count. After a reboot, the hour begins again.
const LapseFile = "/run/kineshim-volumes/obstacles.json"

// maxRunGap is the longest time between two runs during which an obstacle is assumed to have lasted.
const maxRunGap = 5 * time.Minute

// obstacleClock adds up the time for which an application has had any obstacle without an excuse, such
// as maintenance. An excuse only stops the clock: if it reset it, nightly maintenance could postpone
// the alarm forever.
type obstacleClock struct {
	Lasted time.Duration `json:"lasted"`
	// Seen is the time of the last run. It is zero while the clock is stopped.
	Seen time.Time `json:"seen,omitzero"`
}

func (c obstacleClock) stopped() obstacleClock { return obstacleClock{Lasted: c.Lasted} }

func (c obstacleClock) advanced(now time.Time) obstacleClock {
	gap := now.Sub(c.Seen)
	if gap > 0 && gap <= maxRunGap {
		c.Lasted += gap
	}
	c.Seen = now
	return c
}

// timeLapses sets how long each lapse has lasted, and stores the clocks for the next run. An application
// without a lapse loses its clock. The durations are set even if it returns an error.
func (r *Recoverer) timeLapses(lapses []lapse, isOrdinary bool) error {
	previous := readClocks(r.LapseFile)
	clocks := map[string]obstacleClock{}

	// Without a forecast, no obstacle is known to be gone.
	if slices.ContainsFunc(lapses, func(l lapse) bool { return l.application == wholeForecast }) {
		for application, clock := range previous {
			clocks[application] = clock.stopped()
		}
	}

	for i, l := range lapses {
		clock := previous[l.application]
		if isOrdinary && !l.hasOwnAlarm {
			clock = clock.advanced(time.Now())
		} else {
			clock = clock.stopped()
		}
		clocks[l.application] = clock
		lapses[i].lasted = clock.Lasted
	}
	return writeClocks(r.LapseFile, clocks)
}

// readClocks returns the clocks by application; none if the file is missing or damaged.
func readClocks(path string) (all map[string]obstacleClock) {
	content, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(content, &all) != nil {
		return nil
	}
	return all
}

func writeClocks(path string, all map[string]obstacleClock) error {
	if path == "" {
		return nil
	}
	if len(all) == 0 {
		return os.RemoveAll(path)
	}

	content, err := json.Marshal(all)
	if err != nil {
		return err
	}
	if err := fsutil.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return fsutil.Replace(path, content, 0o600, -1, -1, false)
}
