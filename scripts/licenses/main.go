// Command licenses writes the licenses of the third-party code that programs link, for the packages
// and the container image:
//
//	licenses DIRECTORY PACKAGE...
//
// It writes DIRECTORY/PROGRAM.licenses for each main package. It asks the go command what they link,
// so run it with the GOOS, GOARCH and GOFLAGS of the build. A module without a license is an error.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: licenses DIRECTORY PACKAGE...")
		os.Exit(2)
	}
	for _, pkg := range os.Args[2:] {
		if err := write(os.Args[1], pkg); err != nil {
			fmt.Fprintf(os.Stderr, "collect the licenses of %s: %v\n", pkg, err)
			os.Exit(1)
		}
	}
}

func write(dir, pkg string) error {
	packages, err := listLinked(pkg)
	if err != nil {
		return err
	}
	goroot, err := runGo("env", "GOROOT")
	if err != nil {
		return err
	}
	licenses, err := collect(strings.TrimSpace(string(goroot)), packages)
	if err != nil {
		return err
	}
	program := path.Base(pkg)
	return os.WriteFile(filepath.Join(dir, program+".licenses"), []byte(render(program, licenses)), 0o644)
}

// linkedPackage has the fields of go list's output that are needed here.
type linkedPackage struct {
	Dir string
	// Module is nil in the standard library.
	Module *module
}

type module struct {
	Path, Version, Dir string
	Main               bool
}

// listLinked returns pkg and all packages that it depends on.
func listLinked(pkg string) (packages []linkedPackage, err error) {
	out, err := runGo("list", "-buildvcs=false", "-deps", "-json=Dir,Module", pkg)
	if err != nil {
		return nil, err
	}
	for in := json.NewDecoder(bytes.NewReader(out)); in.More(); {
		var p linkedPackage
		if err := in.Decode(&p); err != nil {
			return nil, fmt.Errorf("decode the output of go list: %w", err)
		}
		packages = append(packages, p)
	}
	return packages, nil
}

func runGo(args ...string) ([]byte, error) {
	cmd := exec.Command("go", args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w", args[0], err)
	}
	return out, nil
}
