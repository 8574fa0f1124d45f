package sqlscript

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func TestScanner_SplitsGeneratedScripts(t *testing.T) {
	parts := []string{
		`'a;''b'`, `'\'`, `E'\';'`, `e'''\';'`, `date'\'`, `"x;""y"`, `$$;$$`, `$_$ $$; $_$`, `$é$é$;$é$`, `a$b$`, `$1`,
		"-- ;'\n1", `/* ; /* ' */ ; */`, `(a; b)`, "'\n\\! x\n'", "'\r\n'", `1-2/3`, `begin`, `CASE 1 END`,
		`BEGIN ATOMIC SELECT CASE WHEN a THEN 1 END; SELECT 2; END`,
	}
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		want := []string{"--"}
		script := "--\n"
		for range 5 {
			sql := "SELECT"
			for range random.IntN(5) {
				sql += " " + parts[random.IntN(len(parts))]
			}
			want = append(want, sql)
			script += sql + []string{";", ";\n", "; /* ; */ "}[random.IntN(3)]
		}
		if seed%2 == 0 {
			script = "\ufeff" + strings.ReplaceAll(script, "\n", "\r\n")
		}
		s := newScanner(iotest.OneByteReader(strings.NewReader(script)), func() bool { return false })
		var got []string
		for text, err := s.next(); err != io.EOF; text, err = s.next() {
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			} else if text != "" {
				got = append(got, text)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %q, want %q", seed, got, want)
		}
	}
}

func TestScanner_RowsEndOnlyAtTheStartOfALine(t *testing.T) {
	rows := strings.Repeat("x", 64<<10) + "\\.\nmore\n"
	var got bytes.Buffer
	err := newScanner(strings.NewReader("\n"+rows+"\\.\nSELECT"), nil).copyRows(&got)
	if err != nil || got.String() != rows {
		t.Errorf("%d of %d bytes: %v", got.Len(), len(rows), err)
	}
}

func TestScanner_RefusesMessagesOnlyBetweenStatements(t *testing.T) {
	for _, line := range []string{"WARNING:  a", "ПРЕДУПРЕЖДЕНИЕ:  a", "ATTENTION :  a", "pg_dump: a", "Password:"} {
		s := newScanner(strings.NewReader("SELECT $$;\n"+line+"$$::text;\n"+line+"\nSELECT 1;"), nil)
		var err error
		for err == nil {
			_, err = s.next()
		}
		if want := `line 3, "` + line + `"`; !strings.HasPrefix(err.Error(), want) {
			t.Errorf("next() = %v, want an error about %s", err, want)
		}
	}
}
