// Package exitcode has shimctl's exit codes, and the error that carries one.
package exitcode

import "fmt"

// Exit codes, for scripts. They are documented in docs/reference/programs.md and must not change.
const (
	OK         = 0 // success; status: available and armed
	Failed     = 1 // no node reachable, interrupted, or anything else
	Usage      = 2 // invalid command line; no request was sent
	NotArmed   = 3 // status: available, but no automatic failover would succeed
	NotServing = 4 // status: the datastore is unavailable
	Unsafe     = 5 // refused, because it is not safe
	Damaged    = 6 // verify: a copy of the data is damaged
)

// Error makes the command exit with a specific code. A nil Err prints nothing, because stdout
// already has the explanation.
type Error struct {
	Code int
	Err  error
}

func (e *Error) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// Errorf returns an Error with a message.
func Errorf(code int, format string, args ...any) error {
	return &Error{Code: code, Err: fmt.Errorf(format, args...)}
}
