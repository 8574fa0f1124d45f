package layering

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var quotedFolder = regexp.MustCompile("`([a-z0-9/]+)`")

// mappedParts returns "core" or "optional" for the folders that ARCHITECTURE.md's map marks so.
func mappedParts(t *testing.T) map[string]string {
	t.Helper()
	const root = "../../../"
	text, err := os.ReadFile(root + "ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}

	parts := map[string]string{}
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(line, " | ")
		if len(cells) != 3 || !slices.Contains([]string{"core", "optional"}, cells[1]) {
			continue
		}
		for _, folder := range quotedFolder.FindAllStringSubmatch(cells[0], -1) {
			if _, err := os.Stat(root + folder[1]); err != nil {
				t.Errorf("a %s folder needs its full path in the map: %v", cells[1], err)
			}
			parts["kineshim/"+folder[1]] = cells[1]
		}
	}
	return parts
}

// partOf returns the part of the innermost marked folder that contains a package.
func partOf(parts map[string]string, pkg string) string {
	for parts[pkg] == "" && strings.Contains(pkg, "/") {
		pkg = pkg[:strings.LastIndex(pkg, "/")]
	}
	return parts[pkg]
}

func TestCore_LinksNoOptionalPart(t *testing.T) {
	parts := mappedParts(t)
	for pkg, want := range map[string]string{
		"kineshim": "core", "failover": "core", "raftwitness": "core",
		"backup": "optional", "volumes": "optional", "workloads": "optional",
	} {
		if got := parts["kineshim/"+pkg]; got != want {
			t.Errorf("the map marks %s as %q, want %q", pkg, got, want)
		}
	}

	args := []string{"list", "-buildvcs=false", "-f", `{{.ImportPath}} {{join .Deps " "}}`}
	for folder, part := range parts {
		if part == "core" {
			args = append(args, folder+"/...")
		}
	}
	out, err := exec.CommandContext(t.Context(), "go", args...).Output()
	if err != nil || len(out) == 0 {
		t.Fatalf("go list: %v", err)
	}

	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		pkg, deps := fields[0], fields[1:]
		isFixture := slices.Contains(deps, "testing")
		if isFixture || partOf(parts, pkg) != "core" {
			continue
		}
		for _, dep := range deps {
			if partOf(parts, dep) == "optional" {
				t.Errorf("%s is core, but links the optional %s: connect them in node/ or cmd/", pkg, dep)
			}
		}
	}
}
