package pgproxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
)

func TestRelay_AsksOnceWhetherToAdmitPlainText(t *testing.T) {
	var answer atomic.Pointer[error]
	answer.Store(new(error))
	p, gate := newFakePostgres(t), &fakeGate{}
	r, at := start(t, gate, p.socket, func(c *Config) {
		c.AdmitPlainText = func(_ context.Context, client netip.Addr) error {
			if client.String() != "127.0.0.1" {
				t.Errorf("AdmitPlainText(%v); want the client's address", client)
			}
			return *answer.Load()
		}
	})
	client, server := connected(t, p, at)
	refused := func(state, message string) {
		t.Helper()
		c := dial(t, at)
		write(t, c, startup("clerk", "shop"))
		if e := refusal(t, c); e.Code != state || !strings.Contains(e.Message, message) {
			t.Errorf("got %+v; want SQLSTATE %s and %q", e, state, message)
		}
	}

	answer.Store(new(fmt.Errorf("unknown: %w", ErrUndecided)))
	refused(cannotConnectNow, "unknown")
	answer.Store(new(errors.New("use TLS")))
	refused(invalidAuthorization, "use TLS")

	r.Update(r.cfg)
	read(t, client, echo(t, server, "still open"))

	gate.set(func(g *fakeGate) { g.enter = errClosed })
	refused(cannotConnectNow, errClosed.Error())
	if len(p.conns) != 0 {
		t.Error("a refused client has reached PostgreSQL")
	}
}
