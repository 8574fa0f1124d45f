package service

import (
	"os"
	"strconv"
)

// RunBySystemd reports whether systemd itself has started this process, as a command of a unit such
// as ExecStartPre=. It needs systemd 248 or later.
func RunBySystemd() bool { return os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid()) }
