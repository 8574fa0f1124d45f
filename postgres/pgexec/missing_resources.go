package pgexec

import (
	"errors"
	"fmt"
	"regexp"

	"kineshim/internal/damage"
	"kineshim/postgres"
)

// readOnlyOrKilled matches a disk that isn't writable, and a process that the kernel has killed for memory.
var readOnlyOrKilled = regexp.MustCompile(`(?i)read-only file system|terminated by signal 9\b`)

// ExplainFailure adds ErrNoResources to the error of a start or a rewind if that is the reason.
// Settings errors are exempt, because settings can request more than any machine has.
func ExplainFailure(err error) error {
	lacksResources := damage.LacksResources(err) || readOnlyOrKilled.MatchString(err.Error())
	if lacksResources && !errors.Is(err, postgres.ErrSettings) {
		return fmt.Errorf("%w: %w", postgres.ErrNoResources, err)
	}
	return err
}
