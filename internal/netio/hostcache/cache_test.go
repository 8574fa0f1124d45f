package hostcache

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// zone answers for every name: addresses, or "timeout" for a family without any that doesn't answer.
type zone struct {
	mu      sync.Mutex
	answer  string
	queries int
}

func (z *zone) set(answer string) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.answer = answer
}

func (z *zone) resolve(ctx context.Context, network, host string) (addrs []netip.Addr, err error) {
	z.mu.Lock()
	answer := z.answer
	z.queries++
	z.mu.Unlock()
	for field := range strings.FieldsSeq(answer) {
		if a, err := netip.ParseAddr(field); err == nil && a.Is4() == (network == "ip4") {
			addrs = append(addrs, a)
		}
	}
	switch {
	case len(addrs) > 0:
		return addrs, nil
	case strings.Contains(answer, "timeout"):
		<-ctx.Done()
		return nil, &net.DNSError{Name: host, Err: "timeout", IsTimeout: true}
	}
	return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
}

func open(t *testing.T, dir, answer string) (*Cache, *zone) {
	c, z := Open(dir, slog.New(slog.NewTextHandler(t.Output(), nil))), &zone{answer: answer}
	c.resolve = z.resolve
	t.Cleanup(c.Close)
	return c, z
}

// run runs the cache for the name "a" until the test ends.
func run(t *testing.T, c *Cache) {
	var wg sync.WaitGroup
	wg.Go(func() { c.Run(t.Context(), func() []string { return []string{"a:1", "192.0.2.9:1", ":1", ""} }) })
	t.Cleanup(wg.Wait)
	synctest.Wait()
}

func expect(t *testing.T, c *Cache, want string) {
	t.Helper()
	began := time.Now()
	addrs, err := c.Lookup(t.Context(), "a")
	if fmt.Sprint(addrs) != want || time.Since(began) > 0 {
		t.Errorf("%v, %v after %v; want %s at once", addrs, err, time.Since(began), want)
	}
}

func TestCache_OnlyAnAnswerReplacesAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, z := open(t, t.TempDir(), "2001:db8::1 192.0.2.1")
		run(t, c)
		const both = "[192.0.2.1 2001:db8::1]"
		for _, step := range []struct{ answer, want string }{
			{"timeout", both}, {"", both}, {"0.0.0.0 ::", both}, {"2001:db8::1 timeout", both},
			{"192.0.2.2", "[192.0.2.2]"},
		} {
			z.set(step.answer)
			time.Sleep(2 * (idleRefresh + lookupTimeout))
			expect(t, c, step.want)
		}
	})
}

func TestCache_ColdStartNeedsNoDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		first, _ := open(t, dir, "192.0.2.1")
		run(t, first) // nothing dials
		second, _ := open(t, dir, "timeout")
		expect(t, second, "[192.0.2.1]")
	})
}

func TestCache_WritesOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c, z := open(t, dir, "192.0.2.1 192.0.2.2")
		run(t, c)
		path := filepath.Join(dir, FileName)
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		for _, answer := range []string{"192.0.2.2 192.0.2.1", "timeout", "192.0.2.1 192.0.2.2", "192.0.2.3"} {
			z.set(answer)
			time.Sleep(time.Hour)
			if _, err := os.Stat(path); (err == nil) != (answer == "192.0.2.3") {
				t.Errorf("after %q: %v", answer, err)
			}
		}
	})
}

func TestCache_RecoversFromBadStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "missing")
		c, _ := open(t, dir, "192.0.2.1")
		run(t, c)
		expect(t, c, "[192.0.2.1]")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * pollInterval)
		stored, _ := open(t, dir, "timeout")
		expect(t, stored, "[192.0.2.1]")
		for _, damaged := range []string{"", "{", `{"hosts":{"a":[""]}}`, `{"hosts":{"a":null}}`, `{"hosts":{"a":["x"]}}`} {
			if err := os.WriteFile(filepath.Join(dir, FileName), []byte(damaged), 0o600); err != nil {
				t.Fatal(err)
			}
			c, _ := open(t, dir, "192.0.2.2")
			expect(t, c, "[192.0.2.2]")
		}
	})
}

func TestCache_DialsRefreshAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, z := open(t, t.TempDir(), "192.0.2.1")
		expect(t, c, "[192.0.2.1]")
		z.set("192.0.2.2")
		for range 30 {
			time.Sleep(minRefresh / 20)
			c.Known("a")
		}
		synctest.Wait()
		expect(t, c, "[192.0.2.2]")
		if z.queries != 4 {
			t.Errorf("%d queries, want two for each family", z.queries)
		}
	})
}

func TestTry_SkipsAnAddressThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := open(t, t.TempDir(), "192.0.2.1 192.0.2.2")
		for _, want := range []time.Duration{attemptDelay, 0} {
			began := time.Now()
			err := c.Try(t.Context(), "a:1", func(ctx context.Context, address string) error {
				if address == "192.0.2.1:1" {
					<-ctx.Done()
				}
				return ctx.Err()
			})
			if err != nil || time.Since(began) != want {
				t.Errorf("%v after %v, want success after %v", err, time.Since(began), want)
			}
		}
	})
}

// supervisor records what AwaitName reports.
type supervisor struct {
	ready      bool
	heartbeats int
	status     string
}

func (s *supervisor) Ready()             { s.ready = true }
func (s *supervisor) Heartbeat()         { s.heartbeats++ }
func (s *supervisor) Status(line string) { s.status = line }

func TestAwaitName_WaitsAndSaysWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, z := open(t, t.TempDir(), "timeout")
		time.AfterFunc(time.Minute, func() { z.set("192.0.2.1") })
		var s supervisor
		if err := c.AwaitName(t.Context(), "a:1", &s); err != nil {
			t.Fatal(err)
		}
		if !s.ready || s.heartbeats < 60 || !strings.Contains(s.status, "no address is known for a") {
			t.Errorf("%+v", s)
		}
	})
}

func TestListen_FollowsTheName(t *testing.T) {
	c, z := open(t, t.TempDir(), "192.0.2.1 127.0.0.2") // the first is not this machine's
	ln, err := c.Listen(t.Context(), "a:0", ListenTCP)
	if err != nil {
		t.Fatal(err)
	}
	accepted := make(chan error)
	accept := func() {
		conn, err := ln.Accept()
		if err == nil {
			conn.Close()
		}
		accepted <- err
	}
	go accept()
	z.set("127.0.0.3")
	c.mu.Lock()
	running := c.refresh("a", 0).running
	c.mu.Unlock()
	<-running
	conn, err := c.DialTimeout(fmt.Sprintf("a:%d", ln.Addr().(*net.TCPAddr).Port), time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := <-accepted; err != nil || !strings.HasPrefix(conn.RemoteAddr().String(), "127.0.0.3:") {
		t.Errorf("connected to %v: %v", conn.RemoteAddr(), err)
	}
	go accept()
	ln.Close()
	if err := <-accepted; !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}
