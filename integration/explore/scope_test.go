package explore

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"kineshim/failover/decide"
)

func TestActions_AreModeledOrOutOfScope(t *testing.T) {
	declared := map[decide.Action]bool{}
	for _, value := range stringConstants(t, "../../failover/decide", "Action") {
		action := decide.Action(value)
		declared[action] = true

		_, modeled := actions[action]
		if modeled == (outOfScope[action] != "") {
			t.Errorf("the action %s must be in either actions or outOfScope", action)
		}
	}

	for action := range outOfScope {
		if !declared[action] {
			t.Errorf("outOfScope has %s, which package decide doesn't declare", action)
		}
	}
}

func TestExceptions_HaveARowInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/understand/failures.md")
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range stringConstants(t, ".", "exception") {
		_, behavior, found := strings.Cut(string(page), "\n| "+exceptionRows[exception(name)]+" | ")
		behavior, _, _ = strings.Cut(behavior, "\n")
		if !found || !strings.Contains(behavior, " the newest writes") {
			t.Errorf("failures.md has no row %q that admits the loss of the exception %s",
				exceptionRows[exception(name)], name)
		}
	}
}

// stringConstants returns the values of a package's constants of one type, except the empty one.
func stringConstants(t *testing.T, dir, typeName string) (values []string) {
	t.Helper()
	collect := func(node ast.Node) (descend bool) {
		spec, isValue := node.(*ast.ValueSpec)
		if !isValue || spec.Type == nil || types.ExprString(spec.Type) != typeName {
			return true
		}
		for _, expr := range spec.Values {
			if value, err := strconv.Unquote(types.ExprString(expr)); err == nil && value != "" {
				values = append(values, value)
			}
		}
		return false
	}

	paths, _ := filepath.Glob(filepath.Join(dir, "*.go")) // the pattern is valid
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, collect)
	}

	if len(values) == 0 {
		t.Fatalf("%s has no constant of type %s", dir, typeName)
	}
	return values
}
