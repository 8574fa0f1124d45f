// Package access works out whether a user of this machine can access a file, and which command
// would grant that access.
package access

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"kineshim/internal/process/service"
)

// Files returns files' owners and modes.
type Files interface {
	// Stat follows symbolic links. It returns fs.ErrNotExist if there is no such file.
	Stat(path string) (Stat, error)
}

// Stat has the properties that determine access to a file.
type Stat struct {
	UID, GID int
	Mode     fs.FileMode
}

// Users looks up this machine's accounts.
type Users interface {
	ByName(name string) (User, error)
	ByID(uid int) (User, error)
}

// User is an account with all of its groups.
type User struct {
	Name string
	UID  int
	GIDs []int
	// ReadsAll means that it can read all files and enter all directories (CAP_DAC_READ_SEARCH).
	ReadsAll bool
}

// Root reports whether the user is root.
func (u User) Root() bool { return u.UID == 0 }

// Credential returns the user's IDs for a child process. It relies on os/user, which lists the
// primary group first.
func (u User) Credential() *syscall.Credential {
	c := &syscall.Credential{Uid: uint32(u.UID), Gid: uint32(u.GIDs[0])}
	for _, gid := range u.GIDs {
		c.Groups = append(c.Groups, uint32(gid))
	}
	return c
}

// may reports whether the mode allows the user the access that bit stands for: 4 read, 2 write, 1
// enter or run. It ignores access control lists.
func (u User) may(s Stat, bit fs.FileMode) bool {
	switch {
	case u.Root():
		return true
	case s.UID == u.UID:
		return s.Mode&(bit<<6) != 0
	case slices.Contains(u.GIDs, s.GID):
		return s.Mode&(bit<<3) != 0
	}
	return s.Mode&bit != 0
}

// Check returns an error if the user can't access the file as bit says. The error names the
// first directory on the path that the user can't enter.
func Check(files Files, u User, path string, bit fs.FileMode) error {
	var way []string
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		way = append(way, dir)
		if dir == filepath.Dir(dir) {
			break
		}
	}
	slices.Reverse(way)
	for _, dir := range way {
		s, err := files.Stat(dir)
		if err != nil {
			return err
		}
		if !u.ReadsAll && !u.may(s, 1) {
			return &accessError{u.Name, "enter", dir, 1, s}
		}
	}
	s, err := files.Stat(path)
	if err != nil {
		return err
	}
	if !u.may(s, bit) && !(u.ReadsAll && bit == 4) {
		return &accessError{u.Name, map[fs.FileMode]string{4: "read", 2: "write", 1: "run"}[bit], path, bit, s}
	}
	return nil
}

// accessError is a file that a user can't access.
type accessError struct {
	user, verb, path string
	bit              fs.FileMode
	stat             Stat
}

func (d *accessError) Error() string {
	return fmt.Sprintf("%s cannot %s %s (mode %04o)", d.user, d.verb, d.path, d.stat.Mode.Perm())
}

// remedy returns the command that gives the user access without revoking anyone else's.
func (d *accessError) remedy() string {
	path := service.ShellQuote(d.path)
	switch others := d.stat.GID != 0; {
	case others && d.stat.Mode&(d.bit<<3) != 0:
		return fmt.Sprintf("usermod -aG $(stat -c %%G %s) %s, and restart its service", path, d.user)
	case d.verb == "enter" && (others || d.path == "/root"):
		return fmt.Sprintf("other users need %s: put a copy where %s can read it, such as /etc/kineshim, and configure that",
			d.path, d.user)
	case d.verb == "read":
		return fmt.Sprintf("chgrp %s %s && chmod 640 %s", d.user, path, path)
	}
	return fmt.Sprintf("chgrp %s %s && chmod 750 %s", d.user, path, path)
}

// Remedy returns what to do about an error of Check.
func Remedy(err error) string {
	var d *accessError
	switch {
	case errors.As(err, &d):
		return d.remedy()
	case errors.Is(err, fs.ErrNotExist):
		return "fix its path in the configuration, or put the file there"
	case errors.Is(err, fs.ErrPermission):
		return "run it as root: sudo shimctl doctor"
	}
	return ""
}

// HasACL reports whether a file has an access control list. Its mode then shows that list's mask in
// place of the group's permissions.
func HasACL(path string) bool {
	_, err := syscall.Getxattr(path, "system.posix_acl_access", nil)
	return err == nil
}
