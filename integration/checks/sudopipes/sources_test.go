package sudopipes

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	fencedBlock   = regexp.MustCompile("(?ms)^ *```[^\n]*\n(.*?)^ *```")
	indentedBlock = regexp.MustCompile(`(?m)((?:^(?: {4}|\t).*\n)+)`)
	inlineCode    = regexp.MustCompile("`([^`]+)`")
)

// markdownCode returns a page's code blocks and inline code.
func markdownCode(text string) (all []string) {
	for _, match := range fencedBlock.FindAllStringSubmatch(text, -1) {
		all = append(all, match[1])
	}

	text = fencedBlock.ReplaceAllString(text, "")
	for _, match := range indentedBlock.FindAllStringSubmatch(text, -1) {
		all = append(all, match[1])
	}

	// Inline code may be wrapped, and in a table its pipes are escaped.
	unwrap := strings.NewReplacer("\n", " ", `\|`, "|")
	for _, match := range inlineCode.FindAllStringSubmatch(text, -1) {
		all = append(all, unwrap.Replace(match[1]))
	}
	return all
}

// goStrings returns a file's string literals, and their concatenations.
func goStrings(text string) (all []string, err error) {
	file, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	for node := range ast.Preorder(file) {
		if value := concatenation(node); strings.Contains(value, "sudo") {
			all = append(all, value)
		}
	}
	return all, nil
}

// concatenation returns a string expression's value, with X for each part that isn't a literal.
func concatenation(node ast.Node) string {
	switch n := node.(type) {
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return concatenation(n.X) + concatenation(n.Y)
		}
	case *ast.BasicLit:
		if value, err := strconv.Unquote(n.Value); err == nil {
			return value
		}
	}
	return "X"
}

// commandsIn returns the texts in a file that may contain commands for operators.
func commandsIn(files fs.FS, name string) ([]string, error) {
	isPage := path.Ext(name) == ".md"
	isProgram := path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go")
	if !isPage && !isProgram && !strings.HasPrefix(name, "deploy/") {
		return nil, nil
	}

	content, err := fs.ReadFile(files, name)
	text := string(content)
	switch {
	case err != nil || !strings.Contains(text, "sudo"):
		return nil, err
	case isPage:
		return markdownCode(text), nil
	case isProgram:
		return goStrings(text)
	}
	return strings.Split(text, "\n\n"), nil
}

// violations returns the broken rules with their texts by file, and how many texts it checked.
func violations(t *testing.T, files fs.FS) (found map[string][]string, checked int) {
	t.Helper()
	found = map[string][]string{}
	err := fs.WalkDir(files, ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && slices.Contains([]string{".git", "bin", "dist", "run"}, name):
			return fs.SkipDir
		case !e.Type().IsRegular():
			return nil
		}

		commands, err := commandsIn(files, name)
		for _, command := range commands {
			checked++
			if rule := violation(command); rule != "" {
				found[name] = append(found[name], rule+":\n"+command)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found, checked
}

func TestCommands_UseSudoOncePerPipelineAndNotForSSH(t *testing.T) {
	found, checked := violations(t, os.DirFS("../../.."))
	if checked == 0 {
		t.Fatal("found no commands")
	}
	for name, all := range found {
		t.Errorf("%s: %s", name, strings.Join(all, "\n"))
	}
}

func TestViolations_AreFoundInEachFormOfText(t *testing.T) {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"fenced.md":       "```sh\nsudo a |\n  sudo b\n```\n",
		"indented.md":     "1. Run:\n\n       sudo a \\\n         | sudo b\n",
		"inline.md":       "Run `sudo a\n| sudo b`.\n",
		"table.md":        "| x | `sudo a \\| sudo b` |\n",
		"remedy.go":       `package p; var remedy = "sudo a " + version + " | " + "sudo b"`,
		"deploy/setup.sh": `echo "Run: sudo a | sudo b"`,
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}

	found, _ := violations(t, files)
	for name := range files {
		if len(found[name]) == 0 {
			t.Errorf("found nothing in %s", name)
		}
	}
}
