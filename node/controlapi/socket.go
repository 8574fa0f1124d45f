package controlapi

import (
	"errors"
	"log/slog"
	"net"
	"time"

	"kineshim/internal/process/loglimit"
	"kineshim/postgres/pgexec"

	"golang.org/x/sys/unix"
)

// controlListener refuses processes that PostgreSQL has started. The control socket gives access to
// all of the cluster's data, and PostgreSQL runs as the user that may use the socket; see
// pgexec.IsConfined.
type controlListener struct {
	net.Listener
	log      *slog.Logger
	logLimit *loglimit.Limiter
}

// Accept returns the next allowed connection.
func (l controlListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		pid, err := peerPID(c)
		confined := false
		if err == nil && pid != 0 {
			confined, err = pgexec.IsConfined(pid)
		}
		if err == nil && !confined {
			return c, nil
		}
		c.Close()
		// A caller that has exited may have passed the connection to another process, so it is
		// refused too. That isn't logged, because it is usually an interrupted shimctl.
		if confined && l.logLimit.Allow(time.Now(), "", "").Due {
			l.log.Warn("refused a child process of PostgreSQL at the control socket", "pid", pid)
		}
	}
}

// peerPID returns the process that has connected to a unix socket. 0 is one that PostgreSQL can't
// have started: it is root's, or outside of the container that this process runs in.
func peerPID(c net.Conn) (int, error) {
	raw, err := c.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0, err
	}
	pid := 0
	var credErr error
	err = raw.Control(func(fd uintptr) {
		var cred *unix.Ucred
		if cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); credErr == nil && cred.Uid != 0 {
			pid = int(cred.Pid)
		}
	})
	return pid, errors.Join(err, credErr)
}

// RefusePostgres wraps the control socket so that it refuses processes started by PostgreSQL.
func RefusePostgres(ln net.Listener, log *slog.Logger) net.Listener {
	return controlListener{ln, log, loglimit.New(loglimit.EveryMinute)}
}
