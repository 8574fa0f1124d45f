package images

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"time"

	"kineshim/internal/fsutil"
)

const (
	attemptsFile = "/run/kineshim-images/attempts.json"
	// The delay doubles after each failure, up to the period of Docker Hub's rate limit.
	minDelay, maxDelay = 2 * time.Minute, 6 * time.Hour
	// repullDelay follows a successful pull, in case the kubelet deletes the image. With
	// imageMaximumGCAge, it does so within minutes for one that has never run.
	repullDelay = 24 * time.Hour
)

// attempt is the last pull of an image.
type attempt struct {
	At    time.Time     `json:"at"`
	Delay time.Duration `json:"delay"`
	// Reason is reported if the image is missing during the delay.
	Reason string `json:"reason"`
}

// attempts are by image name.
type attempts map[string]attempt

// loadAttempts drops old ones, and those from before the clock was set back.
func loadAttempts(path string) (attempts, error) {
	all := attempts{}
	encoded, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(encoded, &all)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w; delete it", path, err)
	}
	maps.DeleteFunc(all, func(_ string, a attempt) bool { return time.Since(a.At) >= repullDelay || time.Since(a.At) < 0 })
	return all, nil
}

func (all attempts) record(path, name string, delay time.Duration, reason string) error {
	all[name] = attempt{time.Now(), delay, reason}
	encoded, err := json.Marshal(all)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return fsutil.Replace(path, encoded, 0o600, -1, -1, true)
}
