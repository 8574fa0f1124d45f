package osuser

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// nobody is the ID of the user and the group without any privileges.
const nobody = 65534

// AsOwner makes a program run as the owner, or future owner, of the data directory if root would
// run it. That user may have installed the program.
func AsOwner(cmd *exec.Cmd, dataDir string) *exec.Cmd {
	if os.Geteuid() != 0 {
		return cmd
	}
	return dataOwner(dataDir).Apply(cmd)
}

// dataOwner returns the owner of the directory around the data directory, which is the service's
// user. If that is root, PostgreSQL has a dedicated user.
func dataOwner(dataDir string) User {
	fi, err := os.Stat(filepath.Dir(dataDir))
	if err != nil || fi.Sys().(*syscall.Stat_t).Uid == 0 {
		fi, err = os.Stat(dataDir)
	}
	name := "" // PostgreSQL's usual user
	if err == nil && fi.Sys().(*syscall.Stat_t).Uid != 0 {
		name = strconv.Itoa(int(fi.Sys().(*syscall.Stat_t).Uid))
		if u, err := user.LookupId(name); err == nil {
			name = u.Username
		}
	}
	usr, err := Lookup(name)
	if err != nil { // without an account
		return User{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	return usr
}

// Apply makes a program run as the user, without root's environment.
func (o User) Apply(cmd *exec.Cmd) *exec.Cmd {
	if o.Credential == nil {
		return cmd
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: o.Credential}
	cmd.Dir = "/"
	if cmd.Env == nil {
		cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	}
	return cmd
}
