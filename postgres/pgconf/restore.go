package pgconf

import (
	"bytes"
	"errors"
	"io/fs"
	"regexp"
	"sync"

	"kineshim/internal/fsutil"
)

// writtenFiles remembers the files that PostgreSQL reads again while it runs. With a damaged one, a
// reload would be ignored, lock kineshim out, or leave the walreceiver without a certificate.
type writtenFiles struct {
	mu      sync.Mutex
	content map[string][]byte
}

// write replaces a file that restore keeps intact.
func (w *Writer) write(path string, content []byte) error {
	w.written.mu.Lock()
	defer w.written.mu.Unlock()
	if err := w.dir.WriteFile(path, content); err != nil {
		return err
	}
	if w.written.content == nil {
		w.written.content = map[string][]byte{}
	}
	w.written.content[path] = content
	return nil
}

// restore rewrites the files that no longer have what write put there.
func (w *Writer) restore() error {
	w.written.mu.Lock()
	defer w.written.mu.Unlock()
	for path, content := range w.written.content {
		if b, err := fsutil.ReadFile(path); err == nil && bytes.Equal(b, content) {
			continue
		}
		w.log.Warn("rewriting a damaged file", "file", path)
		if err := w.dir.WriteFile(path, content); err != nil {
			return err
		}
	}
	return w.removeBadWALLimit()
}

// walLimitFile matches what RenderWALLimit returns.
var walLimitFile = regexp.MustCompile(`^((max_wal_size|wal_keep_size|max_slot_wal_keep_size) = [1-9]\d+MB\n)*$`)

// removeBadWALLimit removes a file that PostgreSQL would refuse. admin.LimitWAL writes it again.
func (w *Writer) removeBadWALLimit() error {
	b, err := fsutil.ReadFile(w.WALLimitPath())
	if errors.Is(err, fs.ErrNotExist) || err == nil && walLimitFile.Match(b) {
		return nil
	}
	w.log.Warn("removing a damaged file", "file", w.WALLimitPath())
	return fsutil.Remove(w.WALLimitPath())
}
