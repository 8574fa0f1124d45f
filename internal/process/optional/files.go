package optional

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"

	"kineshim/internal/fsutil"
)

const (
	// Dir is the directory of this package's files, in the data directory.
	Dir = "crashes"
	// HistoryFile says which parts are left out.
	HistoryFile = "history.json"
	// outputFile receives the running daemon's crash output. The next start moves that to a file with
	// the name of the part, or with unattributed.
	outputFile   = "current" + traceSuffix
	unattributed = "other"
	traceSuffix  = ".txt"

	// fileBytes is the size to which files are padded. They are overwritten in place, so a full disk
	// still has space for them, unless its file system copies on write.
	fileBytes = 16 << 10
	// maxTraceBytes limits a stored trace. That of a watchdog abort lists all goroutines.
	maxTraceBytes = 1 << 20
)

// files is the directory. Tests make it fail.
type files interface {
	// read returns nothing for a missing file.
	read(name string) ([]byte, error)
	// write is durable, but not atomic.
	write(name string, content []byte) error
}

type directory string

func (d directory) read(name string) ([]byte, error) {
	content, err := fsutil.ReadFile(filepath.Join(string(d), name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return bytes.TrimSpace(content), err
}

func (d directory) write(name string, content []byte) error {
	if err := fsutil.MkdirAll(string(d), 0o700); err != nil {
		return err
	}

	padded := bytes.Repeat([]byte{' '}, max(len(content), fileBytes))
	copy(padded, content)
	return fsutil.Overwrite(0o600, fsutil.Content{Path: filepath.Join(string(d), name), Bytes: padded})
}

// captureCrash makes the runtime copy a crash's trace to the start of outputFile.
func (d directory) captureCrash() error {
	if err := showLabels(); err != nil {
		return err
	}

	f, err := fsutil.OpenFile(filepath.Join(string(d), outputFile), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close() // the runtime has a duplicate, which children don't inherit
	return debug.SetCrashOutput(f, debug.CrashOptions{})
}

// Traces returns the last trace of each part, and those of other crashes, with their file names. It
// returns what it could read, even with an error.
func Traces(dataDir string) (string, error) {
	dir := directory(filepath.Join(dataDir, Dir))
	entries, err := os.ReadDir(string(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}

	var all strings.Builder
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), traceSuffix) {
			continue
		}

		trace, readErr := dir.read(entry.Name())
		err = errors.Join(err, readErr)
		if len(trace) > 0 {
			all.WriteString("== " + entry.Name() + "\n" + string(trace) + "\n\n")
		}
	}
	return all.String(), err
}
