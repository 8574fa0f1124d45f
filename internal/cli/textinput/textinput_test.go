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
		"UTF-8":                  []byte(text),
		"with a byte-order mark": []byte("\ufeff" + text),
		"UTF-16":                 inUTF16(binary.LittleEndian, "\ufeff"+text),
		"UTF-16, big-endian":     inUTF16(binary.BigEndian, "\ufeff"+text),
	} {
		if got, err := Text(b); err != nil || string(got) != text {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestText_RefusesOtherEncodings(t *testing.T) {
	for file, want := range map[string]string{
		"node: a\n# f\xfcr uns\n":                       "line 2, character 4: the byte 0xFC",
		string(inUTF16(binary.LittleEndian, "node: a")): "line 1, character 2: the byte 0x00",
		string(inUTF16(binary.BigEndian, "node: a")):    "line 1, character 1: the byte 0x00",
	} {
		if _, err := Text([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Text(%q) = %v; want %q", file, err, want)
		}
	}
}

func TestLenient_KeepsAPasswordsBytes(t *testing.T) {
	for _, password := range []string{"", "a", "\xff", "p\xe4ss\r\n", strings.Repeat("\xe4", 10_000)} {
		for _, file := range []string{password, "\ufeff" + password} {
			if got := Lenient([]byte(file)); string(got) != password {
				t.Errorf("Lenient(%.20q) = %.20q; want %.20q", file, got, password)
			}
		}
	}
}

func TestJSON_ReadsCarriedFiles(t *testing.T) {
	type carried struct{ Name, PEM string }
	want := carried{"b", "-----BEGIN CERTIFICATE-----\nMIIB+/=\n"}
	text, err := json.MarshalIndent(want, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range []string{string(text), "\ufeff" + strings.ReplaceAll(string(text), "\n", "\r\n")} {
		var got carried
		if err := JSON([]byte(b), &got); err != nil || got != want {
			t.Errorf("%q: %+v, %v", b, got, err)
		}
	}
	for b, says := range map[string]string{
		"":                                 "copy the file itself",
		string(text[:30]):                  "copy the file itself",
		"{\n  “Name”: \"b\"}":              "line 2: invalid character '“'",
		"{\n\"PEM\": \"MII\r\nB\"}":        "line 2: invalid character",
		"{\"Name\": \"b\"\n\"PEM\": \"\"}": "line 2: invalid character",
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
