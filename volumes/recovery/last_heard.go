package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"kineshim/internal/fsutil"
)

// heardFile has the other machine's last answer, while that is later than its Lease shows.
const heardFile = "other-last-heard"

// lastHeard returns when the other machine last answered, which the daemon forgets at a restart. It
// may be zero if the Lease was current then.
func (f facts) lastHeard(stateDir string) (heard time.Time, _ error) {
	path := filepath.Join(stateDir, heardFile)
	if f.verdict.GetHeardUnixMilli() == 0 {
		return readHeard(path)
	}

	heard = time.UnixMilli(f.verdict.GetHeardUnixMilli())
	if heard.Sub(f.renewed) <= renewalSlack {
		return heard, os.RemoveAll(path)
	}

	if stored, err := readHeard(path); err == nil && stored.Equal(heard) {
		return heard, nil
	}
	if err := fsutil.MkdirAll(stateDir, 0o700); err != nil {
		return heard, err
	}
	return heard, fsutil.WriteDurably(path, []byte(heard.Format(time.RFC3339Nano)), 0o600)
}

func readHeard(path string) (heard time.Time, _ error) {
	text, err := os.ReadFile(path)
	if err == nil {
		err = heard.UnmarshalText(text)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return heard, fmt.Errorf("read %s: %w", path, err)
	}
	return heard, nil
}
