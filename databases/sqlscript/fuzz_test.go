package sqlscript

import (
	"io"
	"strings"
	"testing"
)

func FuzzScanner(f *testing.F) {
	f.Add("-- dump\r\n\\connect a\r\nCOPY t FROM stdin;\r\n1\r\n\\.\r\n", false)
	f.Add(`/* /* */ */ CREATE FUNCTION "f;"() BEGIN ATOMIC SELECT $a$;$a$, E'\'', (';'); END;`, true)

	f.Fuzz(func(t *testing.T, script string, escapes bool) {
		s := newScanner(strings.NewReader(script), func() bool { return escapes })
		for range len(script) + 2 {
			text, err := s.next()
			if strings.HasPrefix(text, "COPY") {
				err = s.copyRows(io.Discard)
			}
			if err != nil {
				return
			}
		}
		t.Error("the scanner returned more statements than the script has bytes, want it to end")
	})
}
