package applications

import (
	"errors"
	"testing"

	"kineshim/internal/config"
	"kineshim/postgres"
)

func TestCheckLocaleChanges(t *testing.T) {
	german := postgres.Locale{Collate: "de_DE.UTF-8", Ctype: "de_DE.UTF-8"}
	for name, c := range map[string]struct {
		before, after string
		actual        postgres.Locale
		err           error
		refused       bool
	}{
		"new database":            {after: "C"},
		"added":                   {after: "C", actual: postgres.DefaultLocale, refused: true},
		"removed":                 {before: "de_DE.utf8", actual: german, refused: true},
		"another spelling":        {after: "de_DE.Utf-8", actual: german},
		"POSIX is C":              {after: "POSIX", actual: postgres.Locale{Collate: "C", Ctype: "C"}},
		"ineffective and kept":    {before: "C", after: "C", actual: german},
		"ineffective and removed": {before: "C", actual: postgres.DefaultLocale},
		"unknown":                 {after: "C", err: errors.New("timeout"), refused: true},
	} {
		entry := func(locale string) []config.Application { return []config.Application{{Name: "a", Locale: locale}} }
		actual := func(string) (postgres.Locale, error) { return c.actual, c.err }
		if got := CheckLocaleChanges(entry(c.before), entry(c.after), actual); got.Failed() != c.refused {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestValidate_RefusesExtensionsThatCantBeRestored(t *testing.T) {
	for entry, refused := range map[string]bool{"vector": false, "pg_cron": true, "timescaledb@2.19.3": true} {
		var cfg config.Node
		cfg.Applications.Databases = []config.Application{{Name: "shop", User: "shop", Extensions: []string{"cube", entry}}}
		if got := Validate(cfg); got.Failed() != refused {
			t.Errorf("%s: %v", entry, got)
		}
	}
}
