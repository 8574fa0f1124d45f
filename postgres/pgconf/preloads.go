package pgconf

import (
	"slices"
	"strings"

	"kineshim/postgres"
	"kineshim/postgres/pgpackages"
)

// Packages returns the installation of the selected programs.
func (w *Writer) Packages() pgpackages.Installation { return pgpackages.At(w.runner.BinDir()) }

// extensionLibraries returns those that the applications' extensions add to shared_preload_libraries.
func (w *Writer) extensionLibraries() []string {
	applications := w.Applications()
	hasExtensions := func(a postgres.Application) bool { return len(a.Extensions) > 0 }
	if !slices.ContainsFunc(applications, hasExtensions) {
		return nil // each health report asks, and Packages searches the file system
	}

	return slices.DeleteFunc(w.Packages().Preloads(applications...), w.IsLeftOut)
}

// LeaveOutLibrary leaves out an extension's library if the log of a failed start blames it, and reports whether
// it did.
func (w *Writer) LeaveOutLibrary(log string) bool {
	for _, name := range w.extensionLibraries() {
		if strings.Contains(log, "/"+name+`.so"`) || strings.Contains(log, `could not access file "`+name+`"`) {
			w.log.Warn("PostgreSQL can't load an extension's library; starting without it", "library", name, "error", log)
			w.leftOut.Store(name, true)
			return true
		}
	}
	return false
}

// IsLeftOut reports whether PostgreSQL couldn't load the library at its last start.
func (w *Writer) IsLeftOut(library string) bool {
	_, is := w.leftOut.Load(library)
	return is
}

// RetryLibraries undoes LeaveOutLibrary.
func (w *Writer) RetryLibraries() { w.leftOut.Clear() }
