package enrol

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"kineshim/failover/postgres"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/node/applications"
)

// listLocalesTimeout limits a program that only reads a directory.
const listLocalesTimeout = 5 * time.Second

// CheckLocales checks that this machine has the locales of the applications' databases. PostgreSQL refuses all
// sessions in a database whose locale is missing.
func CheckLocales(ctx context.Context, cfg config.Node) (all configcheck.Problems) {
	ctx, cancel := context.WithTimeout(ctx, listLocalesTimeout)
	defer cancel()
	normal := postgres.NormalLocale
	for i, d := range cfg.Applications.Databases {
		if d.Locale == "" {
			continue
		}
		key := fmt.Sprintf("applications.databases.%d.locale", i)
		if err := applications.Postgres(d).Locale.Validate(); err != nil {
			all.Add(key, err)
			continue
		}
		switch installed, err := exec.CommandContext(ctx, "locale", "-a").Output(); {
		case err != nil:
			all.Warn(key, "can't list this machine's locales: %w", err)
		case normal(d.Locale) != "C" && !strings.Contains(normal(d.Locale), ".utf8"):
			all.Add(key, fmt.Errorf("%q must be a UTF-8 locale, such as de_DE.UTF-8", d.Locale))
		case !slices.Contains(strings.Fields(normal(string(installed))), normal(d.Locale)):
			all.Add(key, fmt.Errorf("this machine lacks the locale %s: install it on both servers, on Debian with "+
				"dpkg-reconfigure locales, and restart kineshim", d.Locale))
		}
	}
	return all
}
