package postmaster

import (
	"github.com/jackc/pgx/v5/pgconn"
	"os"
)

// Await waits for the sessions that haven't been taken, and returns them.
func (a *prewarmed) Await() map[purpose]*pgconn.PgConn {
	a.mu.Lock()
	defer a.mu.Unlock()
	open := map[purpose]*pgconn.PgConn{}
	for p, s := range a.open {
		<-s.done
		open[p] = s.conn
	}
	return open
}

var FailureIn = failureIn

const MaxLogBytes = maxLogBytes

const QuitTimeout = quitTimeout

func (s *Supervisor) OpenLog() (*os.File, error) {
	return s.openLog()
}

func (s *Supervisor) RotateLog() error { return s.rotateLog() }

func (s *Supervisor) HasLogged(text string) (bool, error) { return s.hasLogged(s.Last(), text) }
