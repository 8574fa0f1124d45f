// Package pgpackages finds out which extensions and locales this machine has. It needs no running server.
package pgpackages

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"kineshim/postgres"
)

// preloaded are the extensions that work only if the library of the same name is in shared_preload_libraries.
// Control files don't say so.
var preloaded = strings.Fields(`pg_qualstats pg_search pg_squeeze pg_stat_kcache pg_stat_monitor
	pg_stat_statements pg_wait_sampling pgaudit vchord vectors`)

// Installation has the directories of one PostgreSQL's extensions.
type Installation struct{ scripts, libraries string }

// At returns the installation with the programs in binDir. Not all distributions include pg_config.
func At(binDir string) Installation {
	if program, err := filepath.EvalSymlinks(filepath.Join(binDir, "postgres")); err == nil {
		binDir = filepath.Dir(program)
	}
	prefix := filepath.Dir(binDir)
	find := func(file string, dirs ...string) string {
		i := slices.IndexFunc(dirs, func(dir string) bool { return exists(filepath.Join(prefix, dir, file)) })
		return filepath.Join(prefix, dirs[max(i, 0)], filepath.Dir(file))
	}
	debian := "../../../share/postgresql/" + filepath.Base(prefix)
	suse := "../../share/" + filepath.Base(prefix)
	return Installation{
		scripts:   find("extension/plpgsql.control", "share", "share/postgresql", "share/pgsql", debian, suse),
		libraries: find("plpgsql.so", "lib", "lib64", "lib/postgresql", "lib/pgsql", "lib64/pgsql"),
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Extension is one that is installed.
type Extension struct {
	Name string
	// Schema is the only one that it can be created in; "": any.
	Schema string
	// Trusted means that its scripts are safe in a schema that others can write to.
	Trusted bool
}

// Resolve returns the extension of a configured entry, after all that it requires.
func (in Installation) Resolve(entry string) ([]Extension, error) {
	all, err := in.resolve(entry, nil)
	if err != nil {
		return nil, fmt.Errorf("the extension %s is not installed: %w", entry, err)
	}
	return all, nil
}

var controlLine = regexp.MustCompile(`(?m)^\s*(\w+)[ \t=]+(?:'([^']*)'|([^\s#]+))`)

func (in Installation) resolve(entry string, dependents []string) (all []Extension, _ error) {
	name, version := postgres.SplitExtension(entry)
	if slices.Contains(dependents, name) {
		return nil, errors.New(name + " requires itself")
	}
	text, err := os.ReadFile(filepath.Join(in.scripts, name+".control"))
	if err != nil {
		return nil, err
	}
	control := map[string]string{}
	for _, m := range controlLine.FindAllStringSubmatch(string(text), -1) {
		control[m[1]] = m[2] + m[3]
	}
	if version != "" && version != control["default_version"] {
		updates, err := filepath.Glob(filepath.Join(in.scripts, name+"--"+version+"--*.sql"))
		if len(updates) == 0 {
			return nil, errors.Join(err, errors.New("its package has version "+control["default_version"]))
		}
	}
	if library := control["module_pathname"]; library != "" && !exists(in.libraryPath(library)) {
		return nil, errors.New(in.libraryPath(library) + " is missing")
	}
	for required := range strings.FieldsSeq(strings.NewReplacer(",", " ", `"`, "").Replace(control["requires"])) {
		more, err := in.resolve(required, append(dependents, name))
		if err != nil {
			return nil, err
		}
		all = append(all, more...)
	}
	return append(all, Extension{Name: name, Schema: control["schema"], Trusted: control["trusted"] == "true"}), nil
}

func (in Installation) libraryPath(library string) string {
	library = strings.TrimSuffix(library, ".so") + ".so"
	if filepath.IsAbs(library) {
		return library
	}
	return filepath.Join(in.libraries, strings.TrimPrefix(library, "$libdir/"))
}

// Preloads returns the libraries that the applications need at the start, in order, without the missing ones.
func (in Installation) Preloads(applications ...postgres.Application) (libraries []string) {
	for _, a := range applications {
		for _, entry := range a.Extensions {
			name, _ := postgres.SplitExtension(entry)
			all, _ := in.Resolve(name) // Missing reports it
			for _, e := range all {
				if slices.Contains(preloaded, e.Name) && !slices.Contains(libraries, e.Name) {
					libraries = append(libraries, e.Name)
				}
			}
		}
	}
	return libraries
}
