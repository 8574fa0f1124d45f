// Package osuser finds the operating system user that owns PostgreSQL's files and runs its
// programs.
package osuser

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"kineshim/internal/process/service"
)

// User owns the files and runs PostgreSQL's programs.
type User struct {
	Name     string
	UID, GID int
	// Credential is nil if the programs run as the current user.
	Credential *syscall.Credential
}

// Lookup finds the named user. "": "postgres" for root, else the current user.
func Lookup(name string) (User, error) {
	euid := os.Geteuid()
	if name == "" {
		if euid != 0 {
			return User{Name: strconv.Itoa(euid), UID: euid, GID: os.Getegid()}, nil
		}
		name = "postgres"
	}
	u, err := user.Lookup(name)
	if err != nil {
		return User{}, fmt.Errorf("os user %q: %w", name, err)
	}
	uid, err1 := strconv.Atoi(u.Uid)
	gid, err2 := strconv.Atoi(u.Gid)
	if err := errors.Join(err1, err2); err != nil {
		return User{}, fmt.Errorf("os user %q: %w", name, err)
	}
	o := User{Name: name, UID: uid, GID: gid}
	switch {
	case uid == euid && uid != 0:
	case uid == 0:
		return User{}, fmt.Errorf("os user %q: PostgreSQL refuses to run as root", name)
	case euid != 0:
		return User{}, fmt.Errorf("os user %q: only root can run PostgreSQL as another user", name)
	default:
		groups, err := supplementary(u)
		if err != nil {
			return User{}, fmt.Errorf("os user %q: %w", name, err)
		}
		o.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid), Groups: groups}
	}
	return o, nil
}

// supplementary returns the user's groups. Members of ssl-cert, for example, can read keys.
func supplementary(u *user.User) ([]uint32, error) {
	ids, err := u.GroupIds()
	if err != nil {
		return nil, err
	}
	var groups []uint32
	for _, id := range ids {
		n, err := strconv.ParseUint(id, 10, 32)
		if err != nil {
			return nil, err
		}
		groups = append(groups, uint32(n))
	}
	return groups, nil
}

// CheckTraversable returns an error for the first directory on the way to dir that the user can't
// enter, with a remedy.
func (o User) CheckTraversable(dir string) error {
	for ; dir != "/"; dir = filepath.Dir(dir) {
		fi, err := os.Stat(dir)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if !o.HasAccess(fi, 0o1) {
			return fmt.Errorf("%w: os user %s cannot enter %s: chmod o+x %s, or use another data_dir",
				fs.ErrPermission, o.Name, dir, service.ShellQuote(dir))
		}
	}
	return nil
}

// HasAccess reports whether the user has the permissions (4 read, 2 write, 1 search) on a
// directory.
func (o User) HasAccess(dir fs.FileInfo, rights fs.FileMode) bool {
	st, ok := dir.Sys().(*syscall.Stat_t)
	if !ok {
		return true
	}
	switch mode := dir.Mode().Perm(); {
	case int(st.Uid) == o.UID:
		return mode>>6&rights == rights
	case o.inGroup(st.Gid):
		return mode>>3&rights == rights
	default:
		return mode&rights == rights
	}
}

func (o User) inGroup(gid uint32) bool {
	return int(gid) == o.GID || o.Credential != nil && slices.Contains(o.Credential.Groups, gid)
}
