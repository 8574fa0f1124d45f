package service

import (
	"fmt"
	"strings"
)

// CommandAsOwner returns the command with which root starts a program as the service's user, with
// capabilities such as net_admin. A program that root started as itself would leave files that the
// service can't use.
func CommandAsOwner(dataDir, program string, capabilities ...string) string {
	uid, gid, err := owner(dataDir)
	if err != nil || uid == 0 {
		return program
	}
	as := fmt.Sprintf("setpriv --reuid=%d --regid=%d --init-groups ", uid, gid)
	if len(capabilities) > 0 {
		all := "+" + strings.Join(capabilities, ",+")
		as += fmt.Sprintf("--inh-caps=%s --ambient-caps=%s ", all, all)
	}
	return as + program
}
