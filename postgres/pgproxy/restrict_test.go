package pgproxy

import (
	"context"
	"testing"
)

func TestRelay_RestrictSparesMaintenance(t *testing.T) {
	p := newFakePostgres(t)
	r, at := start(t, &fakeGate{}, p.socket)
	before, _ := connected(t, p, at)
	r.Restrict(&Restriction{})
	readEnd(t, before)

	reader := dial(t, at)
	write(t, reader, startup("clerk", "shop"))
	server := <-p.conns
	defer server.Close()
	read(t, server, string(startup("clerk", "shop", "default_transaction_read_only", "on")))
	r.Restrict(&Restriction{Refused: []string{"other"}})
	read(t, reader, echo(t, server, "still open"))
	r.Restrict(&Restriction{Refused: []string{"shop"}})
	readEnd(t, reader)

	operator := dial(t, at)
	packet := startup("clerk", "shop", "application_name", Maintenance)
	write(t, operator, packet)
	server = <-p.conns
	defer server.Close()
	read(t, server, string(packet))
	r.Restrict(nil)
	read(t, operator, echo(t, server, "still open"))
}

func TestRelay_ClosesAndRemembersOneBackend(t *testing.T) {
	p := newFakePostgres(t)
	r, at := start(t, &fakeGate{}, p.socket, func(c *Config) { c.Committed = func(context.Context) error { return nil } })
	client, server := connected(t, p, at)
	read(t, client, echo(t, server, string(message(backendKeyData, "\x00\x00\x00\x07key!"))))
	r.CloseBackends([]int{8}, "")
	read(t, client, echo(t, server, "still open"))
	r.CloseBackends([]int{7}, "")
	awaitLinks(t, r, 0)
	if r.DatabaseOf(7) != "shop" || r.DatabaseOf(8) != "" {
		t.Errorf("it remembers %v", r.ended)
	}
}
