package pgpackages

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"kineshim/postgres"
)

// listLocalesTimeout limits a program that only reads a directory.
const listLocalesTimeout = 5 * time.Second

// Missing returns an error, with a remedy, for each thing that the application needs and this machine lacks.
func (in Installation) Missing(ctx context.Context, a postgres.Application) (all []error) {
	if err := checkLocale(ctx, a.Locale.Ctype); err != nil {
		all = append(all, fmt.Errorf("database %s: %w", a.Database, err))
	}
	for _, entry := range a.Extensions {
		if _, err := in.Resolve(entry); err != nil {
			all = append(all, fmt.Errorf("database %s: %w. Install its package on both servers, or correct the name "+
				"(pgvector's is vector)", a.Database, err))
		}
	}
	return all
}

func checkLocale(ctx context.Context, name string) error {
	normal := postgres.NormalLocale(name)
	if name == "" || normal == "C" {
		return nil
	}
	if !strings.Contains(normal, ".utf8") {
		return fmt.Errorf("%q must be a UTF-8 locale, such as de_DE.UTF-8", name)
	}
	ctx, cancel := context.WithTimeout(ctx, listLocalesTimeout)
	defer cancel()
	installed, err := exec.CommandContext(ctx, "locale", "-a").Output()
	if err != nil {
		return fmt.Errorf("can't list the locales: %w", err)
	}
	same := func(other string) bool { return postgres.NormalLocale(other) == normal }
	if !slices.ContainsFunc(strings.Fields(string(installed)), same) {
		return fmt.Errorf("the locale %s is not installed. Install it on both servers, on Debian with "+
			"dpkg-reconfigure locales, and restart kineshim", name)
	}
	return nil
}
