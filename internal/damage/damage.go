// Package damage is the one definition of a damaged copy of the data: a digest mismatch, a missing
// row or file, an invalid page or an I/O error, confirmed by a second read.
//
// A failed read is only a symptom. Confirm turns symptoms into a Finding, and only findings affect
// failover.
package damage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"kineshim/internal/damage/scope"
	"kineshim/internal/timers"
)

// Scope is what damage affects; see package scope.
type Scope = scope.Scope

const (
	None         = scope.None
	Templates    = scope.Templates
	Applications = scope.Applications
	Files        = scope.Files
	Keys         = scope.Keys
)

// ParseScope is scope.Parse.
func ParseScope(name string) Scope { return scope.Parse(name) }

// ErrMismatch is the symptom of a read that succeeds, but doesn't return what was written.
var ErrMismatch = errors.New("mismatch")

// ErrShort is the ErrMismatch of a table that ends too early. Confirm attributes it to ShortExtent.
var ErrShort = fmt.Errorf("%w", ErrMismatch)

// Short returns an ErrShort with a description.
func Short(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrShort, fmt.Sprintf(format, args...))
}

// Mismatch returns an ErrMismatch with a description.
func Mismatch(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMismatch, fmt.Sprintf(format, args...))
}

// IsSymptom reports whether an error may mean damage. Timeouts, recovery conflicts, lost connections,
// missing packages and a lack of resources don't. An application's code can raise any error, so the
// statement must have run none.
func IsSymptom(err error) bool {
	if errors.Is(err, ErrMismatch) || errors.Is(err, syscall.EIO) {
		return true
	}
	if errors.Is(err, syscall.EUCLEAN) || errors.Is(err, syscall.EBADMSG) { // a file system's own checks
		return true
	}
	if LacksLocale(err) || LacksLibrary(err) {
		return false
	}

	switch sqlState(err) {
	case "58030", "58P01", "XX001", "XX002": // io_error, undefined_file, data_corrupted, index_corrupted
		return true
	case internalErrorCode: // as for a missing catalog row
		return !LacksResources(err)
	}
	return false
}

// IsRefusal reports whether PostgreSQL has refused a statement for a reason that waiting won't fix. That
// is damage only if the other copy accepts the same statement.
func IsRefusal(err error) bool {
	code := sqlState(err)
	if len(code) != 5 || LacksResources(err) {
		return false
	}
	// Connections, conflicts, locks, and shutdowns or cancellations.
	return !slices.Contains([]string{"08", "40", "55", "57"}, code[:2])
}

func sqlState(err error) string {
	var refused interface{ SQLState() string }
	if errors.As(err, &refused) {
		return refused.SQLState()
	}
	return ""
}

// RereadAfter lets whatever ran concurrently with a failed read finish, such as a DROP TABLE.
const RereadAfter = 200 * time.Millisecond

// Confirm calls read, and again if its error is a symptom. It returns a Finding of the scope if the
// second error is one too, and otherwise the last result.
func Confirm(ctx context.Context, scope Scope, read func() error) error {
	err := read()
	if !IsSymptom(err) {
		return err
	}
	if !timers.Sleep(ctx, RereadAfter) {
		return ctx.Err()
	}
	err = read()
	if !IsSymptom(err) {
		return err
	}
	f := Finding{Scope: scope, What: err.Error()}
	if errors.Is(err, ErrShort) {
		f.Check = ShortExtent
	}
	if sqlState(err) == internalErrorCode {
		return internalError{f}
	}
	return f
}
