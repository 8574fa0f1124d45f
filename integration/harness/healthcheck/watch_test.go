package healthcheck

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type dialer = func(context.Context) (net.Conn, error)

// answering is a member that always sends the same response.
func answering(status int, body string) dialer {
	return func(context.Context) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			if _, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
				fmt.Fprintf(server, "HTTP/1.0 %d\r\n\r\n%s", status, body)
			}
		}()
		return client, nil
	}
}

func TestWatch_RequiresAReport(t *testing.T) {
	current := answering(http.StatusOK, `{"clusters": [{"conditions": [{"observer": "node1"}]}]}`)
	empty := answering(http.StatusOK, `{"clusters": [{"conditions": []}]}`)
	older := answering(http.StatusNotFound, "")
	down := func(context.Context) (net.Conn, error) { return nil, errors.New("connection refused") }
	for name, c := range map[string]struct {
		node1, node2    dialer
		lasts           time.Duration
		optional, fails bool
	}{
		"mixed releases":         {node1: current, node2: older, lasts: time.Minute},
		"all are down":           {node1: down, node2: down, lasts: time.Minute, fails: true},
		"empty reports":          {node1: empty, node2: empty, lasts: time.Minute, fails: true},
		"no page":                {node1: older, node2: older, lasts: time.Minute, fails: true},
		"no page, as declared":   {node1: older, node2: older, lasts: time.Minute, optional: true},
		"short":                  {node1: current, node2: down},
		"short, without reports": {node1: older, node2: down, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stop := Watch(t.Context(), Source{
					Members:         map[string]dialer{"node1": c.node1, "node2": c.node2},
					ReportsOptional: func() bool { return c.optional },
				})
				time.Sleep(c.lasts)
				got := strings.Join(stop().Violations, "; ")
				if strings.Contains(got, "nothing was checked") != c.fails {
					t.Errorf("got violations %q, want a failure: %v", got, c.fails)
				}
			})
		})
	}
}
