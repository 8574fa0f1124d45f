package diskfaults

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

// books is an application whose database has a locale of its own.
const books, booksLocale = "books", "xx_XX.utf8"

// collationLocale is used only by a collation.
const collationLocale = "yy_YY.utf8"

const systemLocales = "/usr/lib/locale"

// osPackage is something that only one of the servers may have.
type osPackage struct {
	// name is what a message must call it, and file its path among a node's packages.
	name, file string
	// blocksScrub: PostgreSQL refuses sessions without it. The scrub needs none of the others.
	blocksScrub bool
}

var (
	databaseLocale = osPackage{name: booksLocale, file: "locales/" + booksLocale, blocksScrub: true}
	columnLocale   = osPackage{name: collationLocale, file: "locales/" + collationLocale}
	indexLibrary   = osPackage{name: "bloom", file: "libraries/bloom.so"}
	typeLibrary    = osPackage{name: "citext", file: "libraries/citext.so"}
)

func packagesOf(dir, node string) string { return filepath.Join(dir, "packages-"+node) }

// copyPackages gives each data node its own locales and PostgreSQL libraries, in the cluster's directory.
func copyPackages(t *testing.T, dir string) map[string][]cluster.Mount {
	systemLibraries := postgresDir(t, "--pkglibdir")
	modules, err := filepath.Glob(filepath.Join(systemLibraries, "*.so*"))
	must(t, err)
	original := filepath.Join(systemLocales, "C.utf8")
	if _, err := os.Stat(original); err != nil {
		testenv.Lacks(t, "the locale %s", original)
	}
	mounts := map[string][]cluster.Mount{}
	for _, node := range cluster.DataNodes {
		locales := filepath.Join(packagesOf(dir, node), "locales")
		for _, name := range []string{"C.utf8", booksLocale, collationLocale} {
			must(t, os.CopyFS(filepath.Join(locales, name), os.DirFS(original)))
		}
		libraries := filepath.Join(packagesOf(dir, node), "libraries")
		must(t, os.Mkdir(libraries, 0o755))
		must(t, exec.Command("cp", append([]string{"-t", libraries}, modules...)...).Run())
		mounts[node] = []cluster.Mount{{Source: locales, Target: systemLocales}, {Source: libraries, Target: systemLibraries}}
	}
	return mounts
}

// uninstall removes a package from a node.
func (r *rig) uninstall(node string, p osPackage) (install func()) {
	file := filepath.Join(packagesOf(r.Dir(), node), p.file)
	removed := filepath.Join(packagesOf(r.Dir(), node), p.name)
	r.must(os.Rename(file, removed))
	return func() { r.must(os.Rename(removed, file)) }
}
