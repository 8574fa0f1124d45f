package pgexec

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"kineshim/postgres"
	"kineshim/postgres/landlock"
	"kineshim/postgres/osuser"
	"kineshim/postgres/statedir"
)

// Under the systemd unit, PostgreSQL runs as the same user as kineshim, since only root could
// change that. But other applications use it too, and an attacker who exploits a bug in it must not
// reach the rest of kineshim's data directory, above all the cluster's CA key. So PostgreSQL's
// programs are started without access to it.
//
// This requires no_new_privs, which the unit sets. It isn't set here, because an operator who runs
// kineshim by hand may have an archive_command that uses sudo.

// confinement restricts PostgreSQL's programs.
type confinement struct {
	// private is the directory that is hidden; "": nothing is.
	private string
	// dataDir and others are what the programs need in it; see needed.
	dataDir string
	others  []string
	// unprotected is why the directory can't be hidden; nil if it can, or if there is nothing to
	// hide.
	unprotected error
	warned      sync.Once
}

// errPrivileges: see above.
var errPrivileges = errors.New(
	"this process runs without no_new_privs, which the package's service sets (NoNewPrivileges=yes)")

// newConfinement returns the confinement for a server whose programs run as the user.
func newConfinement(c postgres.Config, usr osuser.User) *confinement {
	if usr.Credential != nil || c.Private == "" { // another user has no access anyway
		return &confinement{}
	}
	if on, err := unix.PrctlRetInt(unix.PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0); err != nil || on != 1 {
		return &confinement{unprotected: errPrivileges}
	}
	state := c.StateDir
	if state == c.Private {
		state = filepath.Join(state, "postgres")
	}
	others := []string{state, c.SocketDir}
	if installation := filepath.Dir(c.BinDir); inside(installation, c.Private) {
		others = append(others, installation)
	}
	return &confinement{private: c.Private, dataDir: c.DataDir, others: others}
}

// needed lists what stays accessible to a program that starts now. That includes every sibling of
// the data directory that has its name with a suffix, whichever operation has created it.
func (c *confinement) needed() []string {
	paths := append([]string{c.dataDir}, c.others...)
	parent, name := filepath.Split(c.dataDir)
	siblings, _ := os.ReadDir(parent) // if it is unreadable, the program reports what it lacks
	for _, e := range siblings {
		if strings.HasPrefix(e.Name(), name+".") {
			paths = append(paths, filepath.Join(parent, e.Name()))
		}
	}
	// An operator may have moved one of them within the hidden directory. PostgreSQL can't create a
	// link directly in there, so only those links are followed.
	for _, path := range slices.Clone(paths) {
		target, err := os.Readlink(path)
		if err != nil || filepath.Dir(path) != c.private {
			continue
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(c.private, target)
		}
		if inside(target, c.private) {
			paths = append(paths, target)
		}
	}
	return paths
}

// inside reports whether path is strictly below dir.
func inside(path, dir string) bool { return statedir.Under(path, dir) && !statedir.Under(dir, path) }

// marked is a hard limit that all descendants inherit and can't raise again. It is for message
// queues, which PostgreSQL doesn't use.
var marked = unix.Rlimit{}

// confine restricts the calling thread; see landlock.Hide. If it returns true, the thread must exit
// afterwards.
func (r *Runner) confine(c *confinement) bool {
	err := c.unprotected
	if err == nil && c.private == "" {
		return false
	}
	if err == nil {
		err = landlock.Hide(c.private, c.needed())
	}
	if err != nil {
		c.warned.Do(func() {
			r.log.Warn("can't keep PostgreSQL from reading the cluster's keys", "error", err)
		})
	}
	return err == nil
}

// markConfined marks the process for IsConfined.
func (r *Runner) markConfined(pid int) {
	if err := unix.Prlimit(pid, unix.RLIMIT_MSGQUEUE, &marked, nil); err != nil {
		r.log.Warn("can't deny PostgreSQL's processes access to the control socket", "error", err)
	}
}

// IsConfined reports whether a confined PostgreSQL has started the process, directly or not. It
// returns an error if that isn't known, as when the process has exited.
func IsConfined(pid int) (bool, error) {
	var has unix.Rlimit
	err := unix.Prlimit(pid, unix.RLIMIT_MSGQUEUE, nil, &has)
	if errors.Is(err, unix.EPERM) { // it has another user or group, which a confined process can't get
		return false, nil
	}
	return err == nil && has == marked, err
}
