package termsafe

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"testing"
)

func TestWriter_EscapesControlCharacters(t *testing.T) {
	for in, want := range map[string]string{
		"":                                   "",
		"b is älter, 日本\n\tand fine\n":       "b is älter, 日本\n\tand fine\n",
		"\x1b[2Jall is well":                 `\u001b[2Jall is well`,
		"a\rb\x00\x07\x7f":                   `a\u000db\u0000\u0007\u007f`,
		"C1: \u009b2J":                       `C1: \u009b2J`,
		"a lone byte: \x9b2J":                `a lone byte: \x9b2J`,
		"reordered: \u202egnp.exe \u2066x":   `reordered: \u202egnp.exe \u2066x`,
		"marks: \u200e\u200f\u061c\u2069 ok": `marks: \u200e\u200f\u061c\u2069 ok`,
	} {
		var out bytes.Buffer
		n, err := io.WriteString(New(&out), in)
		if err != nil || n != len(in) || out.String() != want || Text(in) != want {
			t.Errorf("%q: %q, %d, %v; want %q", in, &out, n, err, want)
		}
	}
}

func TestLineKeepsTextOnOneLine(t *testing.T) {
	for in, want := range map[string]string{
		"":                          "",
		"b is älter, 日本":            "b is älter, 日本",
		"no disk\n  do:   reboot\n": "no disk;   do:   reboot",
		"a\tb\u2028c\v\u0085d":      "a b; c; d",
	} {
		if got := Line(in); got != want {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}
}

func TestJSONKeepsItsMeaning(t *testing.T) {
	var all []rune
	for r := range rune(0x3000) {
		all = append(all, r)
	}
	want := map[string]string{string(all): `a\` + "\u009b" + `\\` + "\x7f"}
	var out bytes.Buffer
	if err := json.NewEncoder(New(&out)).Encode(want); err != nil {
		t.Fatal(err)
	}
	var got map[string]string
	if err := json.Unmarshal(out.Bytes(), &got); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%v: %.200q", err, got)
	}
}

func TestErrorsAndRawWritersPass(t *testing.T) {
	broken, w := io.Pipe()
	broken.Close()
	if n, err := New(w).Write([]byte("\x1b")); n != 0 || !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("%d, %v", n, err)
	}
	var out bytes.Buffer
	if Raw(New(&out)) != io.Writer(&out) || Raw(&out) != io.Writer(&out) {
		t.Error("Raw is another writer")
	}
}
