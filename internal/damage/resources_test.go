package damage

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// The scrub's tests provoke shortages in a real PostgreSQL. These need a quota, or another language.
func TestLacksResources_IsNeitherSymptomNorRefusal(t *testing.T) {
	for _, err := range []error{
		fmt.Errorf("open: %w", syscall.EMFILE),
		fmt.Errorf("write: %w", syscall.EDQUOT),
		refusal("53100", "kein Platz"),
		refusal("XX000", `could not create file "base/5/16384": Disk quota exceeded`),
		&pgconn.PgError{Code: "XX000", File: "slru.c", Detail: `Could not write to file "pg_xact/0": Disk quota exceeded.`},
		&pgconn.PgError{Code: "XX000", File: "md.c", Routine: "mdextend", Message: "Plattenplatz überschritten"},
		&pgconn.PgError{Code: "XX000", File: "latch.c", Message: "epoll_create1 failed: Zu viele offene Dateien"},
	} {
		if !LacksResources(err) || IsSymptom(err) || IsRefusal(err) {
			t.Errorf("%v: shortage %v, symptom %v, refusal %v", err, LacksResources(err), IsSymptom(err), IsRefusal(err))
		}
	}
}

func TestLacksResources_ExcusesNoDamage(t *testing.T) {
	for _, err := range []error{
		refusal("XX000", "invalid memory alloc request size 18446744073709551613"),
		refusal("XX002", `index "out of memory" contains unexpected zero page`),
		&pgconn.PgError{Code: "XX000", File: "md.c", Routine: "mdread", Message: "Structure needs cleaning"},
		&pgconn.PgError{Code: "58030", File: "md.c", Routine: "mdextend", Message: "Input/output error"},
	} {
		if !IsSymptom(err) {
			t.Errorf("IsSymptom(%v) = false, want true", err)
		}
	}
}

func TestFinding_RestsOnError(t *testing.T) {
	const initFile = "FATAL: could not write init file (SQLSTATE XX000)"
	for _, c := range []struct {
		finding         Finding
		error, shortage bool
	}{
		{Finding{Check: TableEnd, What: initFile}, true, true},
		{Finding{Check: FileScrub, What: `mismatch: could not open file "PG_VERSION": Too many open files: `}, true, true},
		{Finding{Check: TableRows, What: refusal("58030", "could not read block 2").Error()}, true, false},
		{Finding{Check: FileScrub, What: "read base/5/1259: " + syscall.EIO.Error()}, true, false},
		{Finding{Check: TableLoad, What: Mismatch("the table ends at row 6, but had reached row 7").Error()}, false, false},
		{Finding{Check: LostWAL, What: initFile}, false, false},
		{CorruptWAL(1, 2, syscall.EIO.Error()), false, false},
	} {
		if f := c.finding; f.RestsOnError() != c.error || f.RestsOnShortage() != c.shortage {
			t.Errorf("%+v: RestsOnError() = %v, RestsOnShortage() = %v; want %v, %v",
				f.What, f.RestsOnError(), f.RestsOnShortage(), c.error, c.shortage)
		}
	}
}
