package sim

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// In failover/INVARIANTS.md, code is named as package.Name or package.Type.Method.
var (
	quotedCode   = regexp.MustCompile("`(\\w+(?:\\.\\w+)+)`")
	quotedMutant = regexp.MustCompile("`([^`]+)`")
	phaseName    = regexp.MustCompile(`^record\.Phase\w+$`)
	numberedItem = regexp.MustCompile(`(?m)^(\d+)\. `)
)

func TestSafetyPage_NamesExistingCodeAndEveryPhase(t *testing.T) {
	page, declared := failoverPage(t, "INVARIANTS.md"), map[string]bool{}
	for _, pkg := range []string{inActions, inControl, inDatanode, inDecide, inElection, inGate, inRecord, inState,
		inVoter, inEndpoint} {
		for _, name := range declarations(t, pkg) {
			declared[filepath.Base(pkg)+"."+name] = true
		}
	}

	for _, match := range quotedCode.FindAllStringSubmatch(page, -1) {
		if !declared[match[1]] {
			t.Errorf("INVARIANTS.md names %s, which none of this test's packages declares", match[1])
		}
	}

	for name := range declared {
		if phaseName.MatchString(name) && !strings.Contains(page, "\n| `"+name+"` |") {
			t.Errorf("INVARIANTS.md has no row for %s", name)
		}
	}
}

func TestSafetyPage_EachInvariantHasCodeAndAMutant(t *testing.T) {
	const header = "| invariant | rule | code | mutants |\n|---|---|---|---|\n"
	_, table, found := strings.Cut(failoverPage(t, "INVARIANTS.md"), header)
	if !found {
		t.Fatal("INVARIANTS.md has no table of invariants")
	}
	table, _, _ = strings.Cut(table, "\n\n")

	var stated, listed []string
	for _, match := range numberedItem.FindAllStringSubmatch(failoverPage(t, "SAFETY.md"), -1) {
		stated = append(stated, match[1])
	}

	for row := range strings.Lines(table) {
		cells := strings.Split(row, " | ")
		if len(cells) != 4 || !quotedCode.MatchString(cells[2]) || !quotedMutant.MatchString(cells[3]) {
			t.Errorf("this row needs an invariant, a rule, its code and a mutant: %s", row)
			continue
		}
		listed = append(listed, strings.TrimPrefix(cells[0], "| "))

		for _, match := range quotedMutant.FindAllStringSubmatch(cells[3], -1) {
			if !slices.ContainsFunc(allMutants, func(m mutant) bool { return m.name == match[1] }) {
				t.Errorf("INVARIANTS.md names the mutant %s, which doesn't exist", match[1])
			}
		}
	}

	if listed = slices.Compact(listed); !slices.Equal(listed, stated) {
		t.Errorf("INVARIANTS.md has rows for the invariants %v, but SAFETY.md states %v", listed, stated)
	}
}

func failoverPage(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, "failover", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// declarations returns the top-level names and the methods in a package's production code.
func declarations(t *testing.T, pkg string) (names []string) {
	t.Helper()
	collect := func(node ast.Node) (descend bool) {
		switch node := node.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.TypeSpec:
			names = append(names, node.Name.Name)
		case *ast.ValueSpec:
			for _, name := range node.Names {
				names = append(names, name.Name)
			}
		case *ast.FuncDecl:
			name := node.Name.Name
			if node.Recv != nil {
				name = strings.TrimPrefix(types.ExprString(node.Recv.List[0].Type), "*") + "." + name
			}
			names = append(names, name)
		}
		return false
	}

	paths, _ := filepath.Glob(filepath.Join(root, pkg, "*.go")) // the pattern is valid
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, collect)
	}
	return names
}
