package pgproxy

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
)

func TestRelay_DatabaseThatIsNotReadyGetsNoSession(t *testing.T) {
	p := newFakePostgres(t)
	var rebuilding atomic.Bool
	r, at := start(t, &fakeGate{}, p.socket, func(c *Config) {
		c.Ready = func(_ context.Context, database string) error {
			if rebuilding.Load() {
				return errors.New(database + " is being rebuilt")
			}
			return nil
		}
	})
	client, server := connected(t, p, at)
	r.CloseDatabase("other", "")
	read(t, client, echo(t, server, "still open"))

	rebuilding.Store(true)
	r.CloseDatabase("shop", "")
	readEnd(t, client)

	operator := dial(t, at)
	write(t, operator, startup("clerk", "shop", "application_name", Maintenance))
	refusal, err := io.ReadAll(operator)
	if !strings.Contains(string(refusal), cannotConnectNow) || !strings.Contains(string(refusal), "shop is being") {
		t.Errorf("a new connection gets %q, %v; want a temporary refusal with the reason", refusal, err)
	}
}
