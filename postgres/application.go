package postgres

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Application is the database of another application, with the role that owns it.
type Application struct {
	// Database and User must pass ValidateApplicationName.
	Database, User string
	// Connections limits the role's sessions. A session whose client has disconnected still counts
	// while its commit waits for the standby.
	Connections int
	// Locale is that of a new database.
	Locale Locale
	// Extensions are created by the superuser. See SplitExtension.
	Extensions []string
	// ExtensionSchemas are the schemas that a restore creates for extensions, by extension.
	ExtensionSchemas map[string]string
	// AllowBulkLoad lets the role set session_replication_role, in all its databases.
	AllowBulkLoad bool
	// Copies are further databases to which the role may connect. They must pass ValidateApplicationName.
	Copies []string
}

// firstWithParameterGrants is the first major version that has GRANT SET ON PARAMETER.
const firstWithParameterGrants = 15

// CheckBulkLoad returns an error if a major version can't support Application.AllowBulkLoad.
func CheckBulkLoad(major int) error {
	if major < firstWithParameterGrants {
		return fmt.Errorf("allowing bulk loads needs PostgreSQL %d or later, and this is %d: "+
			"see shimctl postgres upgrade", firstWithParameterGrants, major)
	}
	return nil
}

// Locale is a database's LC_COLLATE and LC_CTYPE. The zero value is DefaultLocale.
type Locale struct{ Collate, Ctype string }

// DefaultLocale knows the letters of all languages, and sorts by code point. No upgrade of the system changes
// that order, so the servers can be upgraded one after the other.
var DefaultLocale = Locale{Collate: "C", Ctype: "C.UTF-8"}

var localeName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.@-]{0,62}$`)

// Validate returns an error unless the names need no escaping.
func (l Locale) Validate() error {
	for _, name := range []string{l.Collate, l.Ctype} {
		if l != (Locale{}) && !localeName.MatchString(name) {
			return fmt.Errorf("%q is not the name of a locale, such as de_DE.UTF-8", name)
		}
	}
	return nil
}

var utf8Codeset = regexp.MustCompile(`(?i)\.utf[-_]?8`)

// NormalLocale returns a locale's name as locale -a spells it.
func NormalLocale(name string) string {
	if name == "POSIX" {
		return "C"
	}
	return utf8Codeset.ReplaceAllString(name, ".utf8")
}

// Same reports whether the locales differ at most in their spelling.
func (l Locale) Same(other Locale) bool {
	return NormalLocale(l.Collate) == NormalLocale(other.Collate) && NormalLocale(l.Ctype) == NormalLocale(other.Ctype)
}

// applicationName allows only names without quotes or capital letters.
var applicationName = regexp.MustCompile(`^[a-z_][a-z0-9_-]{0,62}$`)

// ValidateApplicationName returns an error if an application's database or role may not have that
// name.
func ValidateApplicationName(name string) error {
	switch {
	case !applicationName.MatchString(name):
		return fmt.Errorf("%q is not a valid name: use up to 63 lowercase letters, digits, _ and -, "+
			"starting with a letter or _", name)
	case slices.Contains([]string{
		// Used by kineshim and PostgreSQL.
		Superuser, ReplicationRole, KineRole, Database, Staging, Exchanged, "postgres", "template0", "template1",
		"all", "sameuser", "samerole", "samegroup", "replication", // keywords in pg_hba.conf
		"public", "none", "user", "current_user", "session_user", "current_role", // keywords in SQL
	}, name) || strings.HasPrefix(name, "pg_"):
		return fmt.Errorf("%q is reserved: choose another name", name)
	}
	return nil
}

var extensionName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_-]{0,62}(@[A-Za-z0-9][A-Za-z0-9_.-]{0,62})?$`)

// SplitExtension splits an entry, NAME or NAME@VERSION. An older extension is updated to that version.
func SplitExtension(entry string) (name, version string) {
	name, version, _ = strings.Cut(entry, "@")
	return name, version
}

// ValidateExtensions returns an error if a name is malformed or repeated.
func ValidateExtensions(names []string) error {
	for i, name := range names {
		if !extensionName.MatchString(name) {
			return fmt.Errorf("%q is not the name of an extension: write a list such as [vector, uuid-ossp]", name)
		}
		if slices.Contains(names[:i], name) {
			return fmt.Errorf("the extension %s is listed twice", name)
		}
	}
	return nil
}

func ValidateApplications(all []Application) error {
	var errs []error
	for _, a := range all {
		errs = append(errs, ValidateApplicationName(a.Database), ValidateApplicationName(a.User), a.Locale.Validate(),
			ValidateExtensions(a.Extensions))
		for _, name := range a.Copies {
			errs = append(errs, ValidateApplicationName(name))
		}
		if a.Connections < 1 {
			errs = append(errs, fmt.Errorf("application %s: connections is %d; the minimum is 1", a.Database, a.Connections))
		}
	}
	return errors.Join(errs...)
}

// verifierPattern matches what PostgreSQL accepts as a verifier (parse_scram_secret), without
// quotes.
var verifierPattern = regexp.MustCompile(
	`^SCRAM-SHA-256\$[1-9][0-9]*:[A-Za-z0-9+/=]+\$[A-Za-z0-9+/=]{44}:[A-Za-z0-9+/=]{44}$`)

func IsVerifier(s string) bool { return verifierPattern.MatchString(s) }

// CheckPassword returns an error unless p is a valid application password or verifier.
func CheckPassword(p string) error {
	if IsVerifier(p) {
		return nil
	}
	return ValidatePassword(p)
}

// ValidatePassword accepts printable ASCII only. Other characters would have to be normalized
// (SASLprep, RFC 4013), which drivers do in different ways.
func ValidatePassword(p string) error {
	if len(p) < 8 || len(p) > 128 {
		return errors.New("the password must be 8 to 128 characters long")
	}
	for _, c := range []byte(p) {
		if c < ' ' || c > '~' {
			return errors.New("the password is not printable ASCII; use a PostgreSQL verifier (SCRAM-SHA-256$...) instead")
		}
	}
	return nil
}
