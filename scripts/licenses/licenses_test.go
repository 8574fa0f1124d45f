package main

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"kineshim/testkit/testenv"
)

// tree returns a directory with the files. Each contains its own name.
func tree(t *testing.T, names ...string) string {
	t.Helper()
	dir, files := t.TempDir(), fstest.MapFS{}
	for _, name := range names {
		files[name] = &fstest.MapFile{Data: []byte(name + "\n")}
	}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

func linked(modulePath, root, dir string) linkedPackage {
	return linkedPackage{Dir: filepath.Join(root, dir), Module: &module{Path: modulePath, Version: "v1", Dir: root}}
}

func TestCollect_TakesLicensesOfLinkedPackagesOnly(t *testing.T) {
	root := tree(t, "LICENSE.md", "NOTICE", "license.go", "fork/COPYING", "fork/used/a.go", "unused/LICENSE")
	own := linkedPackage{Dir: tree(t), Module: &module{Main: true}}
	got, err := collect(tree(t, "LICENSE"), []linkedPackage{{}, own, linked("m", root, "fork/used")})
	want := licenses{"m v1: LICENSE.md": "LICENSE.md", "m v1: NOTICE": "NOTICE", "m v1: fork/COPYING": "fork/COPYING",
		"Go's runtime and standard library: LICENSE": "LICENSE"}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestCollect_ModuleWithoutLicenseFails(t *testing.T) {
	root := tree(t, "NOTICE", "license.go", "sub/LICENSE")
	_, err := collect(tree(t, "LICENSE"), []linkedPackage{linked("m", root, "sub")})
	if err == nil || !strings.Contains(err.Error(), "m v1 has no license") {
		t.Errorf("got %v", err)
	}
}

func TestCollect_GoInstallationWithoutLicense(t *testing.T) {
	if _, err := collect(tree(t), nil); err == nil {
		t.Error("no error without Go's license")
	}
	got, err := collect(tree(t), []linkedPackage{linked("golang.org/x/sys", tree(t, "LICENSE"), "")})
	if err != nil || got["Go's runtime and standard library: LICENSE"] == "" {
		t.Errorf("got %q, %v", got, err)
	}
}

// This fails as soon as a program links a module without a license, and not only at a release.
func TestWrite_CoversTheProducts(t *testing.T) {
	testenv.Slow(t, "lists the packages of all programs")
	if err := testenv.DependOn("../.."); err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	for program, linksPostgres := range map[string]bool{"kineshim": true, "shimctl": true, "raftwitness": false} {
		if err := write(dir, "kineshim/cmd/"+program); err != nil {
			t.Fatal(err)
		}
		content, err := os.ReadFile(filepath.Join(dir, program+".licenses"))
		if err != nil {
			t.Fatal(err)
		}
		for text, want := range map[string]bool{"\nGo's runtime": true, "\ngithub.com/hashicorp/raft v": true,
			"Mozilla Public License": true, "\ngithub.com/jackc/pgx/": linksPostgres} {
			if strings.Contains(string(content), text) != want {
				t.Errorf("%s.licenses contains %q: want %v", program, text, want)
			}
		}
	}
}
