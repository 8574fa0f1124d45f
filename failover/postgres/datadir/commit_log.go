package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"kineshim/failover/postgres/commitlog"
)

// segmentNumbers is how many names the files of pg_xact have before they wrap around.
const segmentNumbers = 1 << 32 / commitlog.XIDsPerFile

// lacksCommitLog reports whether pg_xact ends before the transactions that the last checkpoint has
// written. Recovery would silently recreate the page, and their rows would count as aborted.
func lacksCommitLog(dataDir string, nextXID uint32) bool {
	// After a clone or a rewind, pg_control may be newer than the other files.
	if _, err := os.Lstat(filepath.Join(dataDir, "backup_label")); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	entries, err := os.ReadDir(filepath.Join(dataDir, commitlog.Dir))
	if err != nil || nextXID <= commitlog.FirstNormalXID { // PostgreSQL reports the error
		return false
	}
	last := uint64(nextXID - 1)
	for _, e := range entries {
		number, err := strconv.ParseUint(e.Name(), 16, 32)
		switch ahead := (number - last/commitlog.XIDsPerFile) % segmentNumbers; {
		case err != nil:
		case ahead == 0:
			info, err := e.Info()
			return err == nil && info.Size() <= int64(last%commitlog.XIDsPerFile/commitlog.XIDsPerByte)
		case ahead < segmentNumbers/2: // a vacuum may have removed the earlier one
			return false
		}
	}
	return true
}
