package damage

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// PostgreSQL reports most shortages in the class insufficient_resources. But it uses internal_error for
// an exceeded quota, and wherever its source names no SQLSTATE: before version 17, a new session on a
// full disk fails with "could not write init file".
const (
	insufficientResources = "53"
	internalErrorCode     = "XX000"
)

// An internal_error from these parts of PostgreSQL's source is about a write or an allocation, and never
// about stored data. They identify a shortage in any language.
var (
	writingRoutines = []string{
		"write_relcache_init_file", "write_item", "OpenTemporaryFileInTablespace",
		"mdcreate", "mdextend", "mdzeroextend", "mdwrite", "mdwritev",
	}
	allocatingFiles = []string{"buffile.c", "dsm_impl.c", "latch.c", "waiteventset.c", "auth-scram.c", "scram-common.c"}
)

// shortage matches the messages of the system, of PostgreSQL and of its programs. It must not match
// "invalid memory alloc request size", which comes from a damaged length.
var shortage = regexp.MustCompile(`(?i)no space left on device|quota exceeded|could not write init file|` +
	`cannot allocate memory|out of (shared )?memory|could not fork |` +
	`too many open files|insufficient file descriptors|no file descriptors available`)

// LacksResources reports whether this process or PostgreSQL has run out of disk space, inodes, file
// descriptors, memory or processes. That says nothing about the stored data.
func LacksResources(err error) bool {
	if err == nil {
		return false
	}
	if shortage.MatchString(err.Error()) || strings.HasPrefix(sqlState(err), insufficientResources) {
		return true
	}

	e, fromServer := errors.AsType[*pgconn.PgError](err)
	if !fromServer || e.Code != internalErrorCode {
		return false
	}
	writesOrAllocates := slices.Contains(writingRoutines, e.Routine) || slices.Contains(allocatingFiles, e.File)
	return writesOrAllocates || shortage.MatchString(e.Detail)
}

// failedRead matches the SQLSTATE that pgconn appends to an error, and the text of EIO, which a thinly
// provisioned disk returns when its pool is full.
var failedRead = regexp.MustCompile(`\(SQLSTATE \w{5}\)|input/output error`)

// RestsOnError reports whether a repeatable check has made the finding because a read failed, and not
// because it returned wrong data. A shortage may have caused that. The description decides, since every
// release has stored the error in it.
func (f Finding) RestsOnError() bool {
	return f.RestsOnShortage() || (f.Check.Repeatable() && failedRead.MatchString(f.What))
}

// RestsOnShortage reports whether that error names a shortage. Only releases before 0.8.0 have stored
// such findings.
func (f Finding) RestsOnShortage() bool { return f.Check.Repeatable() && shortage.MatchString(f.What) }
