package pgconf

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/postgres"
)

// startupSettings are those that follow from the applications, and that PostgreSQL reads only when it starts.
type startupSettings struct {
	maxConnections int
	libraries      []string
}

func (w *Writer) startupSettings(m postgres.Minimums) *startupSettings {
	return &startupSettings{
		maxConnections: max(postgres.MaxConnections(w.settings()), m.With(w.Applications()).MaxConnections),
		libraries:      SplitLibraries(w.libraries()),
	}
}

// needed returns the data's minimums, raised to what the applications need.
func (w *Writer) needed() postgres.Minimums { return w.minimums.With(w.Applications()) }

// SplitLibraries returns the items of shared_preload_libraries.
func SplitLibraries(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(", \t\"", r) })
}

// MaxConnections returns the value of the last start; 0 before the first.
func (w *Writer) MaxConnections() int {
	if started := w.started.Load(); started != nil {
		return started.maxConnections
	}
	return 0
}

// AwaitsPreload reports whether an extension's library is only loaded with the next start.
func (w *Writer) AwaitsPreload(library string) bool {
	started := w.started.Load()
	return started != nil && !slices.Contains(started.libraries, library) &&
		slices.Contains(w.extensionLibraries(), library)
}

// RestartReasons returns what the applications need, and PostgreSQL only gets with its next start.
func (w *Writer) RestartReasons() (reasons []string) {
	started := w.started.Load()
	if started == nil {
		return nil
	}
	next := w.startupSettings(postgres.Minimums{})
	if next.maxConnections > started.maxConnections {
		reasons = append(reasons, fmt.Sprintf("raise max_connections from %d to %d; until then, the databases "+
			"that don't fit may get fewer connections", started.maxConnections, next.maxConnections))
	}
	for _, library := range next.libraries {
		if !slices.Contains(started.libraries, library) {
			reasons = append(reasons, "preload "+library)
		}
	}
	return reasons
}
