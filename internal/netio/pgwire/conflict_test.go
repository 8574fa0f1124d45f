package pgwire

import (
	"fmt"
	"io"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestIsRecoveryConflict(t *testing.T) {
	for code, want := range map[string]bool{"40001": true, "40P01": true, "40003": false, "XX001": false} {
		if got := IsRecoveryConflict(fmt.Errorf("query: %w", &pgconn.PgError{Code: code})); got != want {
			t.Errorf("SQLSTATE %s: got %t", code, got)
		}
	}
	if IsRecoveryConflict(nil) || IsRecoveryConflict(io.EOF) {
		t.Error("a result without a SQLSTATE counts as a conflict")
	}
}
