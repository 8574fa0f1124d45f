// Package journald gives log lines their priority in systemd's journal, so that journalctl -p
// filters them. The journal takes a prefix such as "<4>" as the priority, and removes it; see
// SyslogLevelPrefix in systemd.exec(5).
package journald

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"syscall"

	"kineshim/internal/cli/termsafe"
)

// Receives reports whether w writes to the journal. Child processes inherit JOURNAL_STREAM even if
// their output goes elsewhere, so the device and inode in it must be w's.
func Receives(w io.Writer) bool {
	if q, ok := w.(*Queue); ok {
		w = q.to
	}
	f, ok := termsafe.Raw(w).(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && os.Getenv("JOURNAL_STREAM") == fmt.Sprintf("%d:%d", stat.Dev, stat.Ino)
}

// NewHandler returns the handler that format creates for w, with a priority before each line if w
// is the journal. That handler must write each record as one line, in one call, as slog's do.
func NewHandler(w io.Writer, format func(io.Writer) slog.Handler) slog.Handler {
	if !Receives(w) {
		return format(w)
	}
	out := &prefixWriter{to: w}
	return handler{format(out), out}
}

type handler struct {
	slog.Handler
	out *prefixWriter
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	h.out.mu.Lock()
	defer h.out.mu.Unlock()
	h.out.prefix = prefixOf(r.Level)
	return h.Handler.Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.out}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.out}
}

// prefixOf returns the level's syslog priority, as in sd-daemon(3).
func prefixOf(level slog.Level) string {
	switch {
	case level >= slog.LevelError:
		return "<3>"
	case level >= slog.LevelWarn:
		return "<4>"
	case level >= slog.LevelInfo:
		return "<6>"
	}
	return "<7>"
}

// prefixWriter writes the prefix and the line in one call, because the deathwatch shares the stream.
type prefixWriter struct {
	to     io.Writer
	mu     sync.Mutex // held while a record is handled; guards prefix
	prefix string
}

func (w *prefixWriter) Write(line []byte) (int, error) {
	if _, err := w.to.Write(append([]byte(w.prefix), line...)); err != nil {
		return 0, err
	}
	return len(line), nil
}
