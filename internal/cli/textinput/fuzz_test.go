package textinput

import (
	"testing"
	"unicode/utf8"
)

func FuzzText(f *testing.F) {
	for _, seed := range []string{"\xef\xbb\xbfa\r\n", "\xff\xfea\x00\x00\xd8", "\x00a\x00b", "a\n\xe4"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		Lenient(file)
		if got, err := Text(file); err == nil && !utf8.Valid(got) {
			t.Errorf("Text() = %q, want UTF-8 or an error", got)
		}
	})
}
