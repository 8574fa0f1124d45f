package doclinks

import (
	"path"
	"strings"
	"testing"
)

// The packages ship docs/ and the changelog (deploy/packages/stage.sh). The benchmarks' methods and
// results are the only other files that the manual may link to, because operators don't need them.
func TestManual_LinksStayInPackages(t *testing.T) {
	for name, text := range manual(t) {
		for _, l := range link.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
			file, _, _ := strings.Cut(l[1], "#")
			target := path.Join("docs", path.Dir(name), file)
			if dir, _, _ := strings.Cut(target, "/"); dir == "docs" || target == "CHANGELOG.md" ||
				strings.HasPrefix(target, "integration/benchmark/") {
				continue
			}
			t.Errorf("docs/%s links to %s, which the packages don't ship", name, target)
		}
	}
}
