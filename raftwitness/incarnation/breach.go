package incarnation

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"kineshim/internal/record"
)

// Breach is a reason to refuse a voter permanently.
type Breach string

const (
	Wiped      Breach = "wiped"      // another Raft log under the same server ID
	Restored   Breach = "restored"   // an older copy of the log
	Duplicated Breach = "duplicated" // another process votes as the same server
	Superseded Breach = "superseded" // another voter was enrolled in its place, or it was abandoned
)

// Explain returns the message for a refused voter.
func (b Breach) Explain(server, why string, m record.Member) string {
	return fmt.Sprintf("voter %s was %s: %s; %s", server, b, why, b.Remedy(m))
}

// Remedy returns what an operator can do about the breach.
func (b Breach) Remedy(m record.Member) string {
	command := "on the primary's machine, run shimctl node replace " + m.Name
	if m.Role == record.Witness {
		command = "on the primary's machine, run shimctl witness replace"
	}
	if b == Duplicated {
		return "stop one of the two; if the refused one is the one to keep, re-enroll it: " + command
	}
	return "it must be re-enrolled: " + command
}

// damageErrnos are how file systems report a lost or corrupt file.
var damageErrnos = []syscall.Errno{syscall.ENOENT, syscall.EIO, syscall.EBADMSG, syscall.EUCLEAN}

// Damaged adds the remedy to an error about a file that the member can neither do without nor
// repair. Other system errors, such as wrong permissions or a full disk, are returned unchanged.
func Damaged(err error, m record.Member) error {
	if errno, ok := errors.AsType[syscall.Errno](err); err == nil || ok && !slices.Contains(damageErrnos, errno) {
		return err
	}
	return fmt.Errorf("%w; this member's state is damaged, so %s", err, Wiped.Remedy(m))
}

// Refusal is the error for a voter that is refused permanently.
type Refusal struct {
	Breach Breach
	Why    string
	// Proof is the refused voter's own statement; nil if there is none.
	Proof *Statement
}

func (r *Refusal) Error() string { return r.Why }

// ErrVoid: this voter was refused permanently, and doesn't vote anymore.
var ErrVoid = errors.New("this voter is void")

// Void records why a voter is permanently excluded from voting.
type Void struct {
	// Breach is wiped, restored, duplicated or superseded.
	Breach string `json:"breach"`
	// Why is the human-readable reason given by the voter By.
	Why string    `json:"why"`
	By  string    `json:"by"`
	At  time.Time `json:"at"`
}
