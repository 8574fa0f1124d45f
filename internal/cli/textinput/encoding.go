// Package textinput reads text that people have typed, pasted, or saved with any editor, and
// explains their mistakes: encodings, typographic characters, misspelled words.
package textinput

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Lenient returns a file without its byte-order mark, and in UTF-8 if that mark says UTF-16. Other
// bytes are unchanged, because they may be a password.
func Lenient(file []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), file) // neither decoder can fail
	return text
}

// Text is Lenient, but refuses a result that isn't UTF-8 text, because its encoding could only be guessed.
func Text(file []byte) ([]byte, error) {
	text := Lenient(file)
	for at := 0; at < len(text); {
		r, size := utf8.DecodeRune(text[at:])
		isInvalid := r == utf8.RuneError && size == 1
		if isInvalid || r == 0 {
			return nil, fmt.Errorf("%s: the byte 0x%02X is not UTF-8 text: save the file as UTF-8", position(text, at), text[at])
		}
		at += size
	}
	return text, nil
}

// position returns the line of a byte, and its character in that line.
func position(text []byte, at int) string {
	lines := bytes.Split(text[:at], []byte("\n"))
	return fmt.Sprintf("line %d, character %d", len(lines), utf8.RuneCount(lines[len(lines)-1])+1)
}
