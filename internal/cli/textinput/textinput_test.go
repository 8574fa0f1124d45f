package textinput

import (
	"encoding/binary"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf16"
)

func inUTF16(order binary.AppendByteOrder, text string) []byte {
	var b []byte
	for _, u := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, u)
	}
	return b
}

func TestTextIsReadAsEditorsSaveIt(t *testing.T) {
	const text = "node: a # für uns 𝄞\r\n"
	for name, b := range map[string][]byte{
		"UTF-8":                        []byte(text),
		"with a byte-order mark":       []byte("\ufeff" + text),
		"UTF-16":                       inUTF16(binary.LittleEndian, "\ufeff"+text),
		"UTF-16, big-endian":           inUTF16(binary.BigEndian, "\ufeff"+text),
		"UTF-16 without a mark":        inUTF16(binary.LittleEndian, text),
		"big-endian, without one also": inUTF16(binary.BigEndian, text),
	} {
		if got, err := Text(b); err != nil || string(got) != text {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if _, err := Text([]byte("node: a\n# f\xfcr uns\n")); err == nil ||
		!strings.Contains(err.Error(), "line 2, character 4: the byte 0xFC") || !strings.Contains(err.Error(), "iconv") {
		t.Errorf("an older encoding: %v", err)
	}
	if _, err := Text([]byte("\xff\xfea")); err == nil {
		t.Error("half a character was taken")
	}
}

func TestJSONSurvivesATerminal(t *testing.T) {
	type carried struct{ Name, PEM string }
	want := carried{"b", "-----BEGIN CERTIFICATE-----\nMIIB+/=\n"}
	text, err := json.MarshalIndent(want, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	var wrapped strings.Builder
	for i, c := range string(text) {
		if wrapped.WriteRune(c); i%7 == 6 {
			wrapped.WriteString("\r\n")
		}
	}
	for _, b := range []string{string(text), "\ufeff" + strings.ReplaceAll(string(text), "\n", "\r\n"), wrapped.String()} {
		var got carried
		if err := JSON([]byte(b), &got); err != nil || got != want {
			t.Errorf("%q: %+v, %v", b, got, err)
		}
	}
	for b, says := range map[string]string{
		string(text[:30]):                  "copy the file itself",
		"{\n  “Name”: \"b\"}":              "line 2, character 3: a typographic quote",
		"{\n\u00a0\"Name\": \"b\"}":        "line 2, character 1: a no-break space",
		"{\"Name\": \"b\"\n\"PEM\": \"\"}": "line 2, character 1: invalid character",
	} {
		if err := JSON([]byte(b), &carried{}); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v; want %q", b, err, says)
		}
	}
}

func TestCheckFlags_RejectsTypographicDashes(t *testing.T) {
	for _, ok := range [][]string{nil, {"--config", "x"}, {"-h"}, {"init", "a–b"}, {"-"}} {
		if err := CheckFlags(ok); err != nil {
			t.Errorf("%q: %v", ok, err)
		}
	}
	if err := CheckFlags([]string{"init", "–advertise", "192.0.2.1"}); err == nil ||
		!strings.Contains(err.Error(), "--advertise") {
		t.Errorf("a dash: %v", err)
	}
}
