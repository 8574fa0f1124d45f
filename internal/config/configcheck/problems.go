// Package configcheck is the validation behind --check, init, join and shimctl doctor. It takes a
// configuration that package config has accepted, and finds what won't work: malformed or foreign
// addresses, and missing or unusable files.
//
// Earlier releases ran with many of these problems, so a starting service only logs them. Put new
// checks here, and not into config's Validate, unless no release could start without them.
//
// These mistakes fail --check, while a service reads the values as earlier releases did:
//
//   - integers that aren't plain decimal digits: 5.000 is read as 5, and 05432 as octal;
//   - a possible thousands separator in a duration or a PostgreSQL parameter, and octal in the latter;
//   - empty values that turn something off, such as a boolean, a file or a list entry;
//   - invisible or look-alike characters outside quotes, and a second YAML document;
//   - malformed addresses, and listen addresses that overlap or that this machine lacks;
//   - missing files, and hooks, alarm commands and fence agents that can't run;
//   - virtual addresses that can't be assigned;
//   - names under a witness's members that none of its clusters has.
//
// These are only warnings, even for --check:
//
//   - missing apiserver files, because k3s creates them later;
//   - for join, settings that come from the other server, and anything on an existing member;
//   - for enrollment by file, the PostgreSQL installation and, on a machine without the member's
//     own address, the network;
//   - all of the above when systemd runs --check, as in ExecStartPre=.
package configcheck

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/process/service"
)

// Problem is something that is wrong with a configuration.
type Problem struct {
	// Key is the YAML key; "" if Err names it.
	Key string
	Err error
	// Warning means that the configuration is accepted nevertheless.
	Warning bool
	// Network means that it depends on this machine's addresses and interfaces.
	Network bool
}

func (p Problem) Error() string {
	if p.Key == "" {
		return p.Err.Error()
	}
	return p.Key + ": " + p.Err.Error()
}

func (p Problem) Unwrap() error { return p.Err }

// Problems are the result of a validation.
type Problems []Problem

// Add adds err as an error, unless it is nil.
func (all *Problems) Add(key string, err error) {
	if err != nil {
		*all = append(*all, Problem{Key: key, Err: err})
	}
}

// Warn adds a warning.
func (all *Problems) Warn(key, format string, args ...any) {
	*all = append(*all, Problem{Key: key, Err: fmt.Errorf(format, args...), Warning: true})
}

// Parsed takes the error from loading a configuration. It returns misread values as problems, and
// any other error as it is.
func Parsed(err error) (all Problems, fatal error) {
	m, ok := errors.AsType[config.Misread](err)
	if !ok {
		return nil, err
	}
	for _, f := range m.Findings {
		all.Add("", errors.New(f))
	}
	return all, nil
}

// Failed reports whether there are errors.
func (all Problems) Failed() bool {
	return slices.ContainsFunc(all, func(p Problem) bool { return !p.Warning })
}

// Tolerate turns the matching errors into warnings.
func (all Problems) Tolerate(match func(Problem) bool) {
	for i, p := range all {
		all[i].Warning = p.Warning || match(p)
	}
}

// Any matches every problem.
func Any(Problem) bool { return true }

// TolerateOtherMachine turns network errors into warnings if this machine lacks the address in key.
// Enrollment by file needs no network, and is also used to prepare images and other machines'
// disks.
func (all Problems) TolerateOtherMachine(key string) {
	if slices.ContainsFunc(all, func(p Problem) bool { return p.Key == key && p.Network }) {
		all.Tolerate(func(p Problem) bool { return p.Network })
	}
}

// TolerateUnchanged turns the network errors of a running member's listeners into warnings, unless
// their key has a new address. An unplugged cable must not prevent the reload of other keys.
func (all Problems) TolerateUnchanged(running, wanted []config.Listener) {
	for _, l := range running {
		isNew := func(w config.Listener) bool { return w.Key == l.Key && !slices.Contains(running, w) }
		if !slices.ContainsFunc(wanted, isNew) {
			all.Tolerate(func(p Problem) bool { return p.Network && p.Key == l.Key })
		}
	}
}

// Report passes each warning to warn, and returns the errors as one that names the file.
func (all Problems) Report(path string, warn func(string)) error {
	var errs []error
	for _, p := range all {
		if p.Warning {
			warn(p.Error())
		} else {
			errs = append(errs, fmt.Errorf("  %w", p))
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("%s:\n%w", path, errors.Join(errs...))
}

// Conclude reports the result of --check. As a unit's ExecStartPre=, it doesn't fail, because that
// would keep a service from starting although it can run with these problems.
func (all Problems) Conclude(path string, stdout io.Writer, warn func(string)) error {
	if all.Failed() && service.RunBySystemd() {
		all.Print(warn)
		warn("--check is run by systemd, so these problems don't prevent the start")
		return nil
	}
	if err := all.Report(path, warn); err != nil {
		return err
	}
	_, err := fmt.Fprintln(stdout, Valid)
	return err
}

// Valid is what --check prints on success.
const Valid = "the configuration is valid"

// Print passes all problems to warn.
func (all Problems) Print(warn func(string)) {
	for _, p := range all {
		warn(p.Error())
	}
}

// Log logs all problems as warnings.
func (all Problems) Log(path string, log *slog.Logger) {
	all.Print(func(problem string) { log.Warn("configuration problem; continuing", "file", path, "problem", problem) })
}
