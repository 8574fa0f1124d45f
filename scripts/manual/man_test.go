package main

import (
	"os"
	"strings"
	"testing"
)

func TestManPage_HasEveryCommandOfTheReference(t *testing.T) {
	for program := range summaries {
		reference, err := os.ReadFile("../../docs/reference/" + program + ".md")
		if err != nil {
			t.Fatal(err)
		}
		page, err := manPage(program, string(reference))
		if err != nil {
			t.Fatal(err)
		}
		if got, want := strings.Count(page, "\n.SS "), strings.Count(string(reference), "\n## "); got != want {
			t.Errorf("%s has %d commands, not %d", program, got, want)
		}
	}
}

func TestWriteHelp_EscapesAndKeepsLayout(t *testing.T) {
	var b strings.Builder
	writeHelp(&b, `It reads
.db files, 'or' \n.

Examples:
  shimctl status    show it

Flags:
      --config file   the file; its default is
                      ./a
  -w, --watch         repeat`)
	const want = `.PP
It reads
\&.db files, \(aqor\(aq \en.
.PP
.nf
Examples:
  shimctl status    show it
.fi
.TP
\fB\-\-config file\fR
the file; its default is
\&./a
.TP
\fB\-w, \-\-watch\fR
repeat
`
	if b.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", &b, want)
	}
}
