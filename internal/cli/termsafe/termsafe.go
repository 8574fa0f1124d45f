// Package termsafe escapes control characters in output, so that text from elsewhere can't control
// an operator's terminal. Host names, reasons and errors from other nodes, clients and files may
// contain anything.
//
// All output of a command goes through one Writer for standard output and one for standard error.
// Line feeds and tabs pass, since a Writer can't tell whose they are: what others have sent goes
// through Line first. Other control characters, and those that change the direction of text,
// are written as \u001b, which JSON reads as the same character.
package termsafe

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Writer escapes what is written to it. A character must not be split across two Writes: its halves
// would be escaped as invalid bytes.
type Writer struct{ to io.Writer }

// New returns a Writer to w.
func New(w io.Writer) *Writer { return &Writer{w} }

// Write reports all of p as written, or nothing.
func (w *Writer) Write(p []byte) (int, error) {
	if _, err := w.to.Write(clean(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Raw returns the writer behind a Writer, for our own control sequences. It returns other writers
// unchanged.
func Raw(w io.Writer) io.Writer {
	if p, ok := w.(*Writer); ok {
		return p.to
	}
	return w
}

// Text returns s as a Writer would write it, for output between control sequences.
func Text(s string) string { return string(clean([]byte(s))) }

// Line returns s on one line, so that text from elsewhere can't add lines or columns to ours. A
// Writer escapes the rest.
func Line(s string) string {
	if !strings.ContainsAny(s, "\n\t\v\f\u0085\u2028\u2029") {
		return s
	}
	lines := strings.FieldsFunc(s, func(r rune) bool { return strings.ContainsRune("\n\v\f\u0085\u2028\u2029", r) })
	return strings.ReplaceAll(strings.Join(lines, "; "), "\t", " ")
}

// clean returns p itself if there is nothing to escape, which is the usual case.
func clean(p []byte) []byte {
	var out []byte
	done := 0 // p[:done] is in out
	for i := 0; i < len(p); {
		r, size := utf8.DecodeRune(p[i:])
		how := ""
		switch {
		case r == utf8.RuneError && size == 1: // some terminals treat an invalid byte as a control character
			how, r = `\x%02x`, rune(p[i])
		case r != '\n' && r != '\t' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)):
			how = `\u%04x`
		}
		if how != "" {
			out = fmt.Appendf(append(out, p[done:i]...), how, r)
			done = i + size
		}
		i += size
	}
	if done == 0 {
		return p
	}
	return append(out, p[done:]...)
}
