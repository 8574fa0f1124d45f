package lab

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/testkit/stalls"
	"kineshim/testkit/testenv"
)

// In these tests, a small HTTPS server stands in for each Kubernetes API server. It also speaks
// HTTP/2 and keeps its data in the etcd endpoint on its host.

const (
	// apiPort is the API servers' own port, balancedPort that of the balancer.
	apiPort, balancedPort = 6443, 7443
	// writeEvery is the interval of each API client; clientTimeout is how long it waits for a
	// response.
	writeEvery, clientTimeout = 100 * time.Millisecond, 3 * time.Second
)

// apiServer is the API server on a data node's host.
type apiServer struct {
	r    *Rig
	node string
}

func startAPIServer(t *testing.T, r *Rig, node string, handler http.Handler) {
	t.Helper()
	s := &http.Server{Handler: handler, TLSConfig: &tls.Config{Certificates: []tls.Certificate{selfSigned(t)}},
		ErrorLog: log.New(io.Discard, "", 0)}
	var ln net.Listener
	if err := r.Net.In(node, func() (err error) {
		ln, err = net.Listen("tcp", fmt.Sprintf(":%d", apiPort))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- s.ServeTLS(ln, "", "") }()
	t.Cleanup(func() {
		s.Close()
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
}

// ServeHTTP writes a key for each request, except for /readyz, which reads one.
func (s *apiServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), clientTimeout)
	defer cancel()
	var err error
	if r.URL.Path == "/readyz" {
		_, err = s.r.Clients[s.node].Get(ctx, "/registry/health")
	} else {
		_, err = s.r.Clients[s.node].Put(ctx, "/registry"+r.URL.Path, s.node)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func selfSigned(t *testing.T) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// apiWrite is one request of an API client.
type apiWrite struct {
	began, ended time.Time
	err          error
}

// apiClient writes to an address, repeatedly.
type apiClient struct {
	name, url string
	http      http.Client

	turn   sync.Mutex // held during each request
	mu     sync.Mutex // guards writes
	writes []apiWrite
}

// newAPIClient creates a client on the host Client. It keeps its connection, as controllers do, or
// opens one for each request, as kubectl does.
func newAPIClient(r *Rig, name, address string, keeps bool) *apiClient {
	return &apiClient{name: name, url: "https://" + address + "/" + name,
		http: http.Client{Timeout: clientTimeout, Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				return r.Net.Dial(ctx, Client, addr)
			},
			TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
			ForceAttemptHTTP2: true, DisableKeepAlives: !keeps,
		}}}
}

// run writes until ctx is canceled.
func (c *apiClient) run(ctx context.Context) {
	t := time.NewTicker(writeEvery)
	defer t.Stop()
	for n := 0; ; n++ {
		c.turn.Lock()
		c.write(n)
		c.turn.Unlock()
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// write sends the nth request, and records the result.
func (c *apiClient) write(n int) {
	w := apiWrite{began: time.Now()}
	resp, err := c.http.Post(fmt.Sprintf("%s/%d", c.url, n%100), "text/plain", nil)
	if err == nil {
		_, err = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			err = errors.New(resp.Status)
		}
	}
	w.ended, w.err = time.Now(), err
	c.mu.Lock()
	c.writes = append(c.writes, w)
	c.mu.Unlock()
}

// failedBetween counts the requests that failed between two instants.
func (c *apiClient) failedBetween(from, to time.Time) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.writes {
		if w.err != nil && w.ended.After(from) && w.ended.Before(to) {
			n++
		}
	}
	return n
}

// since summarizes the writes since an instant: the longest time without an answered one, the
// longest request, and the errors.
func (c *apiClient) since(began time.Time) (gap, longest time.Duration, errs []error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := began
	for _, w := range c.writes {
		if w.ended.Before(began) {
			continue
		}
		longest = max(longest, w.ended.Sub(w.began))
		if w.err != nil {
			errs = append(errs, fmt.Errorf("%s after %s: %w",
				w.began.Sub(began).Round(time.Millisecond), w.ended.Sub(w.began).Round(time.Millisecond), w.err))
			continue
		}
		gap, last = max(gap, w.ended.Sub(last)), w.ended
	}
	return max(gap, time.Since(last)), longest, errs
}

// These are the guarantees for clients of the virtual address, whatever changes the roles: the
// longest time until a write is answered, and the longest request.
const (
	unansweredAtMost = time.Second
	// beyondFailover is what the address may add if the failover itself takes long, on a busy
	// machine.
	beyondFailover = 400 * time.Millisecond
	// If no host has the address when a client connects, the client's TCP retries after a second,
	// and then after two more. That is the case until a dead machine is replaced, or when the
	// previous holder has timed out waiting for the new one.
	synAgain, heldFor = time.Second + writeEvery, 1700 * time.Millisecond
)

// newAPIRig starts a cluster with a balancer for the API servers.
func newAPIRig(t *testing.T) *Rig {
	t.Helper()
	testenv.Cluster(t, "cluster-test")
	if err := testnet.Supported(); err != nil {
		testenv.Lacks(t, "hosts in network namespaces: %v", err)
	}
	servers := fmt.Sprintf("apiserver: {listen: %q, servers: [\"10.77.0.1:%d\", \"10.77.0.2:%[2]d\"]}\n",
		fmt.Sprintf(":%d", balancedPort), apiPort)
	r, err := NewRig(t.Context(), Options{Binaries: build(t)}, Settings(servers))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			dir := cluster.EvidenceDirFor(t.Name())
			t.Log("logs are kept in", dir, r.Keep(dir))
		}
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

func TestVIP_APIClients(t *testing.T) {
	r := newAPIRig(t)
	var paused stalls.Detector
	go paused.Run(t.Context())
	for _, node := range cluster.DataNodes {
		startAPIServer(t, r, node, &apiServer{r, node})
	}
	nothing := func(string) error { return nil }
	start := func(node string) error { return r.Start(t.Context(), node) }
	for _, c := range []struct {
		name         string
		strike, heal func(primary string) error
		// patient: the old primary is alive and reaches the other node, so requests wait there for
		// the new primary, and none fails before that one answers.
		patient bool
		// dead: clients see the machine as dead.
		dead bool
		// long: this case needs KINESHIM_LONG=1.
		long bool
	}{
		{name: "switchover", strike: func(p string) error {
			return r.Switchover(t.Context(), cluster.Other(p))
		}, heal: nothing, patient: true},
		{name: "PostgreSQL killed", strike: r.KillPostgres, heal: nothing, patient: true},
		{name: "power lost", strike: r.cutPower, heal: func(p string) error {
			return errors.Join(r.restorePower(p), start(p))
		}, dead: true},
		{name: "kineshim killed", strike: r.Kill, heal: start, long: true},
		{name: "both killed", strike: r.KillNode, heal: start, long: true},
		{name: "kineshim stopped", strike: func(p string) error { return r.Stop(t.Context(), p) }, heal: start, long: true},
		{name: "interface down", strike: func(p string) error {
			return r.Net.SetInterface(p, false)
		}, heal: func(p string) error { return r.Net.SetInterface(p, true) }, dead: true, long: true},
		{name: "cut off from the members", strike: func(p string) error {
			return r.Net.Cut(testnet.Around(p, cluster.Nodes...)...)
		}, heal: func(string) error { return r.Net.HealAll() }, long: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.long {
				testenv.Long(t, "cluster-test")
			}
			if err := r.WaitArmed(t.Context()); err != nil {
				t.Fatal(err)
			}
			primary := r.Primary(t.Context())
			cut, beside, keeps, fresh := writeThrough(t, r, primary, func() error { return c.strike(primary) }, c.dead, &paused)
			if now := r.Primary(t.Context()); now == primary {
				t.Errorf("%s is still the primary", primary)
			}
			atMost, limit := max(unansweredAtMost, beside+beyondFailover), heldFor
			if c.patient && beside < limit && cut > 0 {
				t.Errorf("%d requests failed before the new primary answered", cut)
			}
			if keeps > atMost && (c.dead || beside < limit) {
				t.Errorf("a client with a connection had no response for %s, more than %s", keeps, atMost)
			}
			if c.dead {
				atMost, limit = synAgain+beyondFailover, unansweredAtMost
			}
			if fresh > atMost && beside < limit {
				t.Errorf("a client that reconnects had no response for %s, more than %s", fresh, atMost)
			}
			if err := c.heal(primary); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// gateOpened returns when the node started serving as the primary, according to its log.
func gateOpened(t *testing.T, r *Rig, node string, since time.Time) time.Time {
	t.Helper()
	for _, p := range cluster.ReadPhases(r.LogPath(node), since) {
		if p.Name == cluster.GateOpen {
			return p.Time
		}
	}
	t.Fatalf("%s never served as the primary", node)
	return time.Time{}
}

// writeThrough writes to the virtual address, and to the API server on the next primary's host,
// while the roles change. It returns how many requests to the address failed before the new primary
// answered, and the longest time that any client was without a response or any request took, minus
// the time for which this machine stalled.
func writeThrough(t *testing.T, r *Rig, primary string, strike func() error, dead bool,
	paused *stalls.Detector) (cut int, beside, keeps, fresh time.Duration) {
	ctx, stop := context.WithCancel(t.Context())
	vip, next := netip.AddrPortFrom(VIPs[0], balancedPort).String(), r.Net.Address(cluster.Other(primary))
	clients := []*apiClient{
		newAPIClient(r, "beside", fmt.Sprintf("%s:%d", next, apiPort), true), newAPIClient(r, "keeps", vip, true),
		newAPIClient(r, "fresh", vip, false),
	}
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for _, c := range clients {
		running.Go(func() { c.run(ctx) })
	}
	time.Sleep(time.Second) // the clients are connected
	if dead {               // no other machine can know about a request that this one accepted in its last milliseconds
		clients[2].turn.Lock()
	}
	began := time.Now()
	asksSince := []time.Time{began, began, began}
	err := strike()
	if dead {
		asksSince[2] = time.Now() // until now, the test has held it back
		clients[2].turn.Unlock()
	}
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(2*clientTimeout - time.Since(began))
	late := paused.Since(began)
	var worst []time.Duration
	for i, c := range clients {
		gap, longest, errs := c.since(asksSince[i])
		t.Logf("%s: %s without a response, longest request %s, %d errors; this machine stalled for %s",
			c.name, gap.Round(time.Millisecond), longest.Round(time.Millisecond), len(errs), late)
		for _, err := range errs[:min(len(errs), 5)] {
			t.Log("   ", err)
		}
		worst = append(worst, max(gap, longest)-late)
	}
	open := gateOpened(t, r, cluster.Other(primary), began)
	cut = clients[1].failedBetween(began, open) + clients[2].failedBetween(began, open)
	return cut, worst[0], worst[1], worst[2]
}
