package service

import (
	"os/exec"
	"os/user"
	"strconv"
	"syscall"
)

// AsOwner makes a program that root starts run as the owner of the data directory, with all of that
// user's groups. It changes nothing unless root calls it.
func AsOwner(cmd *exec.Cmd, dataDir string) error {
	uid, gid, err := owner(dataDir)
	if err != nil || uid == 0 {
		return err
	}
	as := &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil { // it may have no account
		groups, err := u.GroupIds()
		if err != nil {
			return err
		}
		for _, g := range groups {
			id, err := strconv.ParseUint(g, 10, 32)
			if err != nil {
				return err
			}
			as.Groups = append(as.Groups, uint32(id))
		}
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: as}
	return nil
}
