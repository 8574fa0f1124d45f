package access

import (
	"fmt"
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// LocalFiles are this machine's files.
type LocalFiles struct{}

func (LocalFiles) Stat(path string) (Stat, error) {
	fi, err := os.Stat(path)
	if err != nil {
		return Stat{}, err
	}
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return Stat{}, fmt.Errorf("%s: its owner is unknown", path)
	}
	return Stat{UID: int(st.Uid), GID: int(st.Gid), Mode: fi.Mode()}, nil
}

// LocalUsers are this machine's accounts.
type LocalUsers struct{}

func (LocalUsers) ByName(name string) (User, error) {
	u, err := user.Lookup(name)
	if err != nil {
		return User{}, err
	}
	return account(u)
}

func (LocalUsers) ByID(uid int) (User, error) {
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return User{}, err
	}
	return account(u)
}

func account(u *user.User) (User, error) {
	a := User{Name: u.Username}
	var err error
	if a.UID, err = strconv.Atoi(u.Uid); err != nil {
		return User{}, err
	}
	groups, err := u.GroupIds()
	if err != nil {
		return User{}, err
	}
	for _, g := range append(groups, u.Gid) {
		n, err := strconv.Atoi(g)
		if err != nil {
			return User{}, err
		}
		a.GIDs = append(a.GIDs, n)
	}
	return a, nil
}
