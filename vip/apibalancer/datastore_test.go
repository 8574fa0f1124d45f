package apibalancer

import (
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"
)

// idleBalancer has a local and a remote server, and doesn't run.
func idleBalancer(t *testing.T) (b *Balancer, local, remote *server) {
	t.Helper()
	b, err := New(Config{Servers: []string{"local:1", "remote:1"}, MaxConnections: 1, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	b.servers[0].here = true
	return b, b.servers[0], b.servers[1]
}

func TestBalancer_PrefersTheServerWithItsDatastore(t *testing.T) {
	for name, c := range map[string]struct {
		local, remote        int
		remoteDown           bool
		wantRemote, wantsCut bool
	}{
		"both connected":            {local: 56, remote: 56},
		"disconnected":              {local: 0, remote: 56, wantRemote: true, wantsCut: true},
		"reconnecting":              {local: 45, remote: 56, wantRemote: true},
		"fewer custom resources":    {local: 56, remote: 300, wantRemote: true},
		"neither connected":         {local: 0, remote: 0},
		"only another client":       {local: 0, remote: 3},
		"an older node":             {local: Unknown, remote: Unknown},
		"the connected one is down": {local: 0, remote: 56, remoteDown: true},
	} {
		b, local, remote := idleBalancer(t)
		now := time.Now()
		for range fall {
			if c.remoteDown {
				remote.health.note(now, errors.New("down"))
			}
		}
		for range fall {
			b.compareWatches([]int{c.local, c.remote}, now)
		}
		if got := b.order()[0] == remote; got != c.wantRemote {
			t.Errorf("%s: the remote server is first: %v", name, got)
		}
		client, upstream := net.Pipe()
		local.add(client, upstream)
		isCut := func(after time.Duration) bool {
			local.drain(now.Add(after), b.otherGood)
			return client.SetDeadline(time.Time{}) != nil
		}
		if isCut(drainFor-time.Second) || isCut(drainFor) != c.wantsCut {
			t.Errorf("%s: the connection was cut early, or not as expected (%v)", name, c.wantsCut)
		}
		for range rise {
			b.compareWatches([]int{56, 56}, now)
		}
		if b.order()[0] != local {
			t.Errorf("%s: the local server isn't preferred again", name)
		}
	}
}
