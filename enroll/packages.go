package enroll

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"kineshim/databases/applications"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgpackages"
)

// CheckPackages checks that this machine has the locales and extensions of the databases. It skips those that
// they have in accepted, so that one database's problem doesn't block changes to others.
func CheckPackages(ctx context.Context, cfg config.Node, accepted []config.Application) (all configcheck.Problems) {
	for i, d := range cfg.Applications.Databases {
		for _, old := range accepted {
			if old.Name != d.Name {
				continue
			}
			had := func(entry string) bool { return slices.Contains(old.Extensions, entry) }
			d.Extensions = slices.DeleteFunc(slices.Clone(d.Extensions), had)
			if d.Locale == old.Locale {
				d.Locale = ""
			}
		}
		key := fmt.Sprintf("applications.databases.%d", i)
		all.Add(key+".locale", applications.Postgres(d).Locale.Validate())
		for _, err := range missingPackages(ctx, cfg, d) {
			all.Add(key, err)
		}
	}
	return all
}

func missingPackages(ctx context.Context, cfg config.Node, d config.Application) []error {
	binDir, err := pgexec.FindBinDir(cfg.Postgres.BinDir, filepath.Join(cfg.DataDir, "pgdata"))
	if err != nil && len(d.Extensions) > 0 {
		return []error{err}
	}
	return pgpackages.At(binDir).Missing(ctx, applications.Postgres(d))
}

// warnOfPackages names what a new server lacks. It may still join, because Kubernetes needs none of it.
func (o Options) warnOfPackages(ctx context.Context, cfg config.Node, databases []config.Application) {
	for _, d := range databases {
		for _, err := range missingPackages(ctx, cfg, d) {
			o.Warn(cfg.Name + ": " + err.Error())
		}
	}
}

// DescribeNeeds returns the databases' locales and extensions, to be appended to the settings for a new server.
// They are YAML comments, which older versions ignore.
func DescribeNeeds(databases []config.Application) (text string) {
	for _, d := range databases {
		if d.Locale != "" || len(d.Extensions) > 0 {
			text += fmt.Sprintf("# database=%s locale=%s extensions=%s\n", d.Name, d.Locale, strings.Join(d.Extensions, " "))
		}
	}
	return text
}

var needsLine = regexp.MustCompile(`(?m)^# database=(\S+) locale=(\S*) extensions=(.*)\n`)

// parseNeeds is the reverse of DescribeNeeds.
func parseNeeds(shared string) (databases []config.Application) {
	for _, m := range needsLine.FindAllStringSubmatch(shared, -1) {
		databases = append(databases, config.Application{Name: m[1], Locale: m[2], Extensions: strings.Fields(m[3])})
	}
	return databases
}
