package site

import (
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/integration/lab/testnet"
)

// idleListener accepts nothing, and records when it is closed.
type idleListener struct {
	net.Listener
	closed   chan struct{}
	closedAt time.Time
}

func (l *idleListener) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

func (l *idleListener) Close() error {
	l.closedAt = time.Now()
	close(l.closed)
	return nil
}

func TestSite_ServesUntilTheHoldEnds(t *testing.T) {
	t.Setenv("SITE_HOLD", "1m")
	t.Chdir(t.TempDir()) // the directory of an empty network
	synctest.Test(t, func(t *testing.T) {
		s := &Site{t: t, began: time.Now(), Net: &testnet.Network{}}
		off := &Host{site: s}
		s.Node1, s.Node2, s.Witness, s.Spare = off, off, off, off
		ln := &idleListener{closed: make(chan struct{})}
		t.Cleanup(func() {
			if served := ln.closedAt.Sub(s.began); served != time.Minute {
				t.Errorf("the listener was closed after %v, want 1m", served)
			}
		})
		t.Cleanup(s.close) // as New does
		s.serve(ln, http.NotFound)
		synctest.Wait()
	})
}
