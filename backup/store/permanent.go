package store

import (
	"errors"
	"io/fs"
	"slices"
	"syscall"
)

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// Permanent marks an error that waiting won't fix, such as rejected credentials.
func Permanent(err error) error { return permanentError{err} }

// IsPermanent reports whether an error is known to need an operator. Any other may be an outage.
func IsPermanent(err error) bool {
	if errors.As(err, new(permanentError)) {
		return true
	}

	known := []error{ErrNoMarker, ErrArchived, fs.ErrPermission, fs.ErrExist, syscall.ENOSPC, syscall.EDQUOT,
		syscall.EROFS, syscall.ENOTDIR, syscall.EISDIR}
	return slices.ContainsFunc(known, func(target error) bool { return errors.Is(err, target) })
}
