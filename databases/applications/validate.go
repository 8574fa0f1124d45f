package applications

import (
	"cmp"
	"fmt"
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/postgres"
	"kineshim/postgres/pgconf"
)

// Validate finds the entries that can't work on this machine.
func Validate(cfg config.Node) (all configcheck.Problems) {
	passwords := map[string]string{}
	for i, d := range cfg.Applications.Databases {
		key := fmt.Sprintf("applications.databases.%d", i)
		all.Add(key, cmp.Or(postgres.ValidateApplicationName(d.Name), postgres.ValidateApplicationName(d.User),
			postgres.ValidateExtensions(d.Extensions), checkSupported(d.Extensions)))
		for _, name := range d.Copies {
			all.Add(key+".copies", postgres.ValidateApplicationName(name))
		}
		password, err := d.ReadPassword()
		if err != nil { // the check of all files reports it
			continue
		}
		if other, shared := passwords[d.User]; shared && other != password {
			all.Add(key, fmt.Errorf("the user %s has another password in an earlier entry: "+
				"give all its databases the same password_file", d.User))
		}
		passwords[d.User] = password
	}
	all.Add("applications.databases", CheckConnections(cfg, 0))
	return all
}

// unsupported has the reason for each extension that is refused.
var unsupported = map[string]string{
	"pg_cron":     "it can exist in only one database, so a restore would fail. Use a Kubernetes CronJob",
	"timescaledb": "restoring its catalog needs a superuser's privileges. Run a separate PostgreSQL for it",
}

func checkSupported(extensions []string) error {
	for _, entry := range extensions {
		name, _ := postgres.SplitExtension(entry)
		if why, refused := unsupported[name]; refused {
			return fmt.Errorf("the extension %s is not supported: %s", name, why)
		}
	}
	return nil
}

// CheckConnections returns an error if the databases need a max_connections that only the operator may set.
// running is PostgreSQL's present value, or 0.
func CheckConnections(cfg config.Node, running int) error {
	needed := postgres.NeededConnections(AllPostgres(cfg.Applications.Databases))
	if needed <= max(running, postgres.MaxAutomaticConnections, postgres.MaxConnections(cfg.Postgres.Settings)) {
		return nil
	}
	return fmt.Errorf("the databases need max_connections %d, which is raised automatically only up to %d: lower their "+
		"connections, or set it under postgres.settings in each server's file and restart kineshim, the standby first",
		needed, postgres.MaxAutomaticConnections)
}

// CheckLocaleChanges refuses changes to the locale of an existing database. An entry that stays as it is passes,
// even if its locale never took effect. actual returns the zero value for a database that doesn't exist.
func CheckLocaleChanges(
	before, after []config.Application, actual func(database string) (postgres.Locale, error),
) (all configcheck.Problems) {
	configured := map[string]postgres.Locale{}
	for _, d := range before {
		configured[d.Name] = Postgres(d).Locale
	}
	for i, d := range after {
		want := Postgres(d).Locale
		if want.Same(configured[d.Name]) {
			continue
		}
		key := fmt.Sprintf("applications.databases.%d.locale", i)
		switch have, err := actual(d.Name); {
		case err != nil:
			all.Add(key, fmt.Errorf("can't read the locale of %s: try again: %w", d.Name, err))
		case have == postgres.Locale{} || have.Same(want):
		case d.Locale == "" && !have.Same(configured[d.Name]): // removes a key that had no effect
		default:
			all.Add(key, fmt.Errorf("the database %s exists with LC_COLLATE %s and LC_CTYPE %s, which can't be changed. "+
				"To delete its data and start over, run shimctl database drop %[1]s, and add it again. To keep the data, "+
				"add a database with another name, and load a dump with shimctl database import",
				d.Name, have.Collate, have.Ctype))
		}
	}
	return all
}

// NewForm returns something in the applications that 0.7.0 refuses; "" if there is nothing.
func NewForm(cfg config.Node) string {
	if cfg.Applications.InvolveNamespaces() {
		return "databases for namespaces"
	}
	if cfg.Applications.AutomaticTLS() {
		return "automatic TLS (which --accept-plain-text turns off)"
	}
	if slices.ContainsFunc(cfg.Applications.Databases, func(d config.Application) bool { return d.AllowBulkLoad }) {
		return "allow_bulk_load"
	}
	for _, d := range cfg.Applications.Databases {
		if d.DumpEvery != 0 {
			return "dump_every"
		}
		if len(d.Copies) > 0 {
			return "copies of databases"
		}
	}
	return ""
}

// Provided lists the settings of this server that applications need on the other one too. Servers of different
// versions compare the items, so their form must not change.
func Provided(cfg config.Node) (all []string) {
	for _, d := range cfg.Applications.Databases {
		all = append(all, "applications.databases: "+d.Name)
	}
	if len(all) == 0 {
		return nil
	}
	for _, library := range pgconf.SplitLibraries(cfg.Postgres.Settings["shared_preload_libraries"]) {
		all = append(all, "postgres.settings.shared_preload_libraries: "+library)
	}
	return all
}
