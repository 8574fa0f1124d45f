package main

import "fmt"

// Exit codes, for scripts. They are documented in docs/reference.md and must not change.
const (
	exitFine       = 0 // success; status: available and armed
	exitFailed     = 1 // no node reachable, interrupted, or anything else
	exitUsage      = 2 // invalid command line; no request was sent
	exitNotArmed   = 3 // status: available, but no automatic failover would succeed
	exitNotServing = 4 // status: the datastore is unavailable
	exitUnsafe     = 5 // refused, because it is not safe
	exitDamaged    = 6 // verify: a copy of the data is damaged
)

// exitError makes the command exit with a specific code. A nil err prints nothing, because stdout
// already has the explanation.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

func exitWith(code int, format string, args ...any) error {
	return &exitError{code: code, err: fmt.Errorf(format, args...)}
}
