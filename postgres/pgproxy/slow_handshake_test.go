package pgproxy

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/netio/pgwire"
)

func TestRelay_WaitsForAnApplicationsSlowHandshake(t *testing.T) {
	for _, c := range []struct {
		pause        time.Duration
		proven, want bool
	}{
		{pause: 3 * beginWithin, want: true}, {pause: 3 * beginWithin, proven: true}, {pause: 2 * handshakeWithin},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{
				Gate: Always{}, Accounts: []Account{{"shop", "clerk"}}, Socket: "unused", MaxConnections: 1,
				Proven: c.proven, Log: slog.New(slog.DiscardHandler),
			}
			withTLS(t, newAuthority(t))(&cfg)
			r, err := New(cfg)
			if err != nil {
				t.Fatal(err)
			}

			client, server := net.Pipe()
			begun := make(chan bool, 1)
			go func() {
				defer server.Close()
				l := &link{relay: r, raw: server, client: server}
				packet, _ := l.begin(t.Context(), bufio.NewReader(server))
				begun <- packet != nil
			}()

			write(t, client, binary.BigEndian.AppendUint32([]byte{0, 0, 0, 8}, pgwire.SSLRequest))
			read(t, client, "S")
			time.Sleep(c.pause)
			_, err = tls.Client(client, &tls.Config{InsecureSkipVerify: true}).Write(startup("clerk", "shop"))
			if got := <-begun; got != c.want {
				t.Errorf("%+v: the session began: %t; the client's error: %v", c, got, err)
			}
		})
	}
}
