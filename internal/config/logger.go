package config

import (
	"io"
	"log/slog"

	"kineshim/internal/process/journald"
)

// Logger returns a logger to w with the configured level and format.
func (l Log) Logger(w io.Writer) *slog.Logger { return l.AdjustableLogger(w, new(slog.LevelVar)) }

// SlogLevel returns the configured level.
func (l Log) SlogLevel() slog.Level {
	switch l.Level {
	case "debug":
		return slog.LevelDebug
	case "warn":
		return slog.LevelWarn
	case "error":
		return slog.LevelError
	}
	return slog.LevelInfo
}

// AdjustableLogger is like Logger. It stores the level in a variable, through which it can change.
func (l Log) AdjustableLogger(w io.Writer, level *slog.LevelVar) *slog.Logger {
	level.Set(l.SlogLevel())
	return slog.New(journald.NewHandler(w, func(w io.Writer) slog.Handler {
		if l.Format == "json" {
			return slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level})
		}
		return slog.NewTextHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: omitEmpty})
	}))
}

// omitEmpty removes keys without a value from text, which people read. JSON always has all keys.
func omitEmpty(_ []string, a slog.Attr) slog.Attr {
	switch kind := a.Value.Kind(); {
	case kind == slog.KindString && a.Value.String() == "", kind == slog.KindAny && a.Value.Any() == nil:
		return slog.Attr{}
	}
	return a
}
