package capture

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// Of a log with at least largeLogBytes, only the new end is copied in the pause.
const largeLogBytes = 16 << 20

// isLargeLog guesses that the file has only grown since the previous scan.
func (s *scan) isLargeLog(f, previous *file) bool {
	if previous == nil || previous.stat.Size < largeLogBytes || s.rewritten[f.path] {
		return false
	}
	growth := f.stat.Size - previous.stat.Size
	writer := s.writers[f.stat.Ino]
	return writer == appended && growth >= 0 || writer == 0 && growth > 0
}

// verifyLogs checks after the pause that the logs have only grown: what is the same before and
// after the pause was the same during it. Otherwise the next attempt copies all of the file.
func (s *scan) verifyLogs(ctx context.Context) error {
	for _, f := range s.logs {
		err := s.verifyLog(ctx, f)
		if errors.Is(err, errChanged) {
			s.rewritten[f.path] = true
			return fmt.Errorf("%w: %q was rewritten or rotated during the copy", ErrInconsistent, f.path)
		}
		if err != nil {
			return fmt.Errorf("read %q: %w", f.path, err)
		}
	}
	return nil
}

func (s *scan) verifyLog(ctx context.Context, f *file) error {
	h, err := handle(s.Dir.Fd()).pin(f.path)
	if err != nil {
		return err
	}
	defer h.close()
	var stat unix.Stat_t
	if unix.Fstat(int(h), &stat) != nil || stat.Mode != f.stat.Mode {
		return errChanged
	}
	source, err := h.open()
	if err != nil {
		return err
	}
	defer source.Close()
	return s.staging.compare(ctx, source, f, 0, func([]byte, int64) error { return errChanged })
}
