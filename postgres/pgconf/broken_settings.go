package pgconf

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// notInEffect precedes the line of a setting that postgresql.conf leaves out. With it, that file has every
// setting that PostgreSQL has accepted, because it is written only after the check.
const notInEffect = "# not in effect: "

// brokenSetting is a value that PostgreSQL used to accept.
type brokenSetting struct{ value, why string }

// AcceptSettings is CheckSettings for a start. It leaves out the settings that PostgreSQL has accepted before
// and refuses now. A system upgrade can remove a time zone or a locale on both servers.
func (w *Writer) AcceptSettings(ctx context.Context) error {
	w.detectLZ4(ctx)
	w.broken.Store(nil)
	refusal := w.CheckSettings(ctx)
	if refusal == nil {
		return nil
	}
	last, _ := os.ReadFile(w.ConfPath()) // without it, none has been accepted
	accepted := strings.ReplaceAll(string(last), notInEffect, "")
	broken := map[string]brokenSetting{}
	for name, value := range w.settings() {
		if !strings.Contains(accepted, fmt.Sprintf("\n%s = %s\n", name, confQuote(value))) {
			continue
		}
		err := trySettings(ctx, w.runner.BinDir(), map[string]string{name: value}, w.dir.User.Apply)
		if refused, ok := errors.AsType[settingsError](err); ok {
			broken[name] = brokenSetting{value, refused.why}
		}
	}
	w.broken.Store(&broken)
	if err := w.CheckSettings(ctx); err != nil {
		w.broken.Store(nil)
		return refusal
	}
	for _, warning := range w.BrokenSettings() {
		w.log.Warn(warning)
	}
	return nil
}

// BrokenSettings describes the settings that are left out. It doesn't block.
func (w *Writer) BrokenSettings() (warnings []string) {
	configured := w.operator().settings
	for _, name := range slices.Sorted(maps.Keys(configured)) {
		if why := w.whyBroken(name, configured[name]); why != "" {
			warnings = append(warnings, fmt.Sprintf("PostgreSQL runs without postgres.settings.%s, which it no longer "+
				"accepts: %s. Correct or remove it", name, why))
		}
	}
	return warnings
}

func (w *Writer) whyBroken(name, value string) string {
	if all := w.broken.Load(); all != nil && (*all)[name].value == value {
		return (*all)[name].why
	}
	return ""
}
