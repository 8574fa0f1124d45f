package damage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/jackc/pgx/v5/pgconn"
)

func refusal(code, message string) error {
	return fmt.Errorf("read: %w", &pgconn.PgError{Code: code, Message: message})
}

func TestIsSymptom(t *testing.T) {
	for err, want := range map[error]bool{
		Mismatch("row 7 is missing"):                            true,
		fmt.Errorf("read: %w", syscall.EIO):                     true,
		refusal("XX001", "invalid page in block 2"):             true,
		refusal("XX002", "index contains unexpected zero page"): true,
		refusal("XX000", "cache lookup failed for type 17"):     true,
		refusal("58030", "could not read block 2"):              true,
		refusal("58P01", `could not open file "base/5/1259"`):   true,

		&pgconn.PgError{Code: "XX000", Routine: "CheckMyDatabase"}:                  true,
		&pgconn.PgError{Code: "XX000", Routine: "CheckMyDatabase", Hint: "install"}: false,
		&pgconn.PgError{Code: "58P01", File: "dfmgr.c"}:                             false,
		&pgconn.PgError{Code: "XX000", File: "dfmgr.c"}:                             false,

		refusal("40001", "conflict with recovery"):    false,
		refusal("57014", "statement timeout"):         false,
		refusal("53100", "could not extend file"):     false,
		refusal("53200", "out of memory"):             false,
		refusal("XX000", "could not write init file"): false,
		context.DeadlineExceeded:                      false,
		io.ErrUnexpectedEOF:                           false,
		nil:                                           false,
	} {
		if got := IsSymptom(err); got != want {
			t.Errorf("%v: %v, want %v", err, got, want)
		}
	}
}

func TestConfirm_NeedsTwoSymptoms(t *testing.T) {
	symptom := Mismatch("row 7 is missing")
	for _, c := range []struct {
		results []error
		want    error
	}{
		{[]error{nil}, nil},
		{[]error{io.EOF}, io.EOF},
		{[]error{symptom, nil}, nil},
		{[]error{symptom, io.EOF}, io.EOF},
		{[]error{symptom, symptom}, Finding{Scope: Keys, What: symptom.Error()}},
	} {
		synctest.Test(t, func(t *testing.T) {
			reads := 0
			got := Confirm(t.Context(), Keys, func() error { reads++; return c.results[reads-1] })
			if !errors.Is(got, c.want) || reads != len(c.results) || In(got) != In(c.want) {
				t.Errorf("%v: %v after %d reads", c.results, got, reads)
			}
		})
	}
}

func TestParseScope_UnknownIsFiles(t *testing.T) {
	for name, want := range map[string]Scope{"applications": Applications, "keys": Keys, "": Files, "future": Files} {
		if got := ParseScope(name); got != want {
			t.Errorf("%q: %v, want %v", name, got, want)
		}
	}
}
