package pgupgrade

import (
	"io"
	"strings"
	"testing"
)

func TestCompatibleDump_RemovesUnsupportedLines(t *testing.T) {
	const dump = `SET statement_timeout = 0;
SET transaction_timeout = 0;
CREATE TABLE public.a (n integer);
ALTER TABLE ONLY public.a ALTER COLUMN n SET (pg_attver=221);
ALTER TABLE ONLY public.a ALTER COLUMN t SET (pg_attver=221, n_distinct=5);
ALTER TABLE ONLY public.a ALTER COLUMN u SET (n_distinct=5, pg_attver=221);
COPY public.a (n, t) FROM stdin;
ALTER TABLE ONLY public.a ALTER COLUMN n SET (pg_attver=221);
SET transaction_timeout = 0;
`
	for _, c := range []struct {
		name string
		back bool
		want string
	}{
		{"to a newer version", false, "SET transaction_timeout = 0;\n"},
		{"back to an older one", true, ""},
	} {
		got, err := io.ReadAll((&tools{back: c.back}).compatibleDump(strings.NewReader(dump)))
		want := "SET statement_timeout = 0;\n" + c.want + `CREATE TABLE public.a (n integer);
ALTER TABLE ONLY public.a ALTER COLUMN t SET (n_distinct=5);
ALTER TABLE ONLY public.a ALTER COLUMN u SET (n_distinct=5);
` + dump[strings.Index(dump, "COPY"):]
		if err != nil || string(got) != want {
			t.Errorf("%s: %v\n%s", c.name, err, got)
		}
	}
}
