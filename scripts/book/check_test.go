package main

import (
	"strings"
	"testing"

	"kineshim/integration/checks/doclinks"
)

func TestCheck_ReportsOnlyProblems(t *testing.T) {
	for _, c := range []struct{ text, cited, want string }{
		{text: `<a href="../b/b.html#there">x</a> <a href="#here">x</a> <img src="../b/b.png">`},
		{text: `<a href="https://example.org/none">x</a> <code>&lt;name&gt;</code> <!-- <name> -->`},
		{cited: "docs/b/b.md#there"},
		{text: `<a href="b.html">x</a>`, want: "link to b.html"},
		{text: `<a href="../b">x</a>`, want: "link to ../b"},
		{text: `<a href="/a.html">x</a>`, want: "link to /a.html"},
		{text: `<a href="../../b/b.html">x</a>`, want: "link to ../../b/b.html"},
		{text: `<a href="../b/b.html#here">x</a>`, want: "link to ../b/b.html#here"},
		{text: `<a href="#there">x</a>`, want: "link to #there"},
		{text: `<img src="none.png">`, want: "loads none.png"},
		{text: `<img src="https://example.org/a.png">`, want: "loads https://example.org/a.png"},
		{text: `</main><link href="//example.org/a.css">`, want: "loads //example.org/a.css"},
		{text: `<p>the file <name>.yaml</p>`, want: "<name>"},
		{text: `<p>from <input></p>`, want: "<input>"},
		{cited: "docs/b/none.md", want: "main.go: cites docs/b/none.md"},
		{cited: "docs/b/b.md#here", want: "main.go: cites docs/b/b.md#here"},
	} {
		var citations []doclinks.Citation
		if c.cited != "" {
			citations = append(citations, doclinks.Citation{File: "main.go", Target: c.cited})
		}

		problems, err := check(filesOf(map[string]string{
			"a/a.html": `<nav></nav><main><h1 id="here">A</h1>` + c.text + `</main><script></script>`,
			"b/b.html": `<main><h2 id="there">B</h2></main>`,
			"b/b.png":  "",
		}), citations)

		got := strings.Join(problems, "\n")
		if err != nil || (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("with %s%s, check() = %q, %v; want %q", c.text, c.cited, got, err, c.want)
		}
	}
}
