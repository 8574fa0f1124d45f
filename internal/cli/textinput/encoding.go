// Package textinput reads text that people have typed, pasted, or saved with any editor, and
// explains their mistakes: encodings, typographic characters, misspelled words.
package textinput

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unicode/utf16"
	"unicode/utf8"
)

var utf8Mark = []byte("\xef\xbb\xbf")

// Text returns the file as UTF-8 without a byte-order mark. It converts UTF-16, which Windows
// editors produce. Any other encoding is an error that names the position, because it could only be
// guessed.
func Text(b []byte) ([]byte, error) {
	if order, skip := utf16Order(b); order != nil {
		return fromUTF16(b[skip:], order)
	}
	b = bytes.TrimPrefix(b, utf8Mark)
	for at := 0; at < len(b); {
		r, size := utf8.DecodeRune(b[at:])
		if r == utf8.RuneError && size == 1 {
			line, column := Position(b, at)
			return nil, fmt.Errorf("line %d, character %d: the byte 0x%02X is not UTF-8: "+
				"the file was saved in an older encoding. "+
				"Save it as UTF-8, or convert it: iconv -f WINDOWS-1252 -t UTF-8 OLD >NEW", line, column, b[at])
		}
		at += size
	}
	return b, nil
}

// Lenient is Text, but returns a file in an older encoding as it is.
func Lenient(b []byte) []byte {
	if text, err := Text(b); err == nil {
		return text
	}
	return b
}

// utf16Order returns the byte order of UTF-16 text and the length of its mark, or nil for other
// text. Without a mark, UTF-16 is recognized by its first character, which is ASCII in all files
// that are read here.
func utf16Order(b []byte) (binary.ByteOrder, int) {
	switch {
	case len(b) < 2:
	case b[0] == 0xff && b[1] == 0xfe:
		return binary.LittleEndian, 2
	case b[0] == 0xfe && b[1] == 0xff:
		return binary.BigEndian, 2
	case b[0] != 0 && b[1] == 0:
		return binary.LittleEndian, 0
	case b[0] == 0 && b[1] != 0:
		return binary.BigEndian, 0
	}
	return nil, 0
}

func fromUTF16(b []byte, order binary.ByteOrder) ([]byte, error) {
	if len(b)%2 != 0 {
		return nil, fmt.Errorf("it begins as UTF-16 and ends in the middle of a character: save it as UTF-8")
	}
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	return []byte(string(utf16.Decode(units))), nil
}

// Position returns the line and the character in that line of a byte, both counted from 1.
func Position(b []byte, at int) (line, column int) {
	begin := bytes.LastIndexByte(b[:at], '\n') + 1
	return bytes.Count(b[:at], []byte("\n")) + 1, utf8.RuneCount(b[begin:at]) + 1
}
