package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/net/http2"
	"golang.org/x/sys/unix"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/stalls"
	"kineshim/testkit/testenv"
)

const (
	// crowdSize is the number of idle clients and of watches, if the machine allows a process that
	// many open files.
	crowdSize = 10_000
	// scanFor is how long garbage is sent to every port.
	scanFor = 8 * time.Second
	// floodFor is how long clients ask for passwords to be hashed.
	floodFor = 5 * time.Second
	// crowdBytes is the memory that one idle client may cost the node, and watchBytes that of a
	// watch, including garbage that Go hasn't collected yet.
	crowdBytes, watchBytes = 25 << 10, 20 << 10
	// servedBytes replaces crowdBytes once the gRPC server has the connection.
	servedBytes = 50 << 10
	// slackBytes is by how much a node's memory may grow meanwhile for other reasons; keptBytes is
	// how much of that may remain after a garbage collection.
	slackBytes, keptBytes = 150 << 20, 16 << 20
	// maxWriteLatency is the longest acceptable write during these attacks.
	maxWriteLatency = 5 * time.Second
	// scanLines limits the log lines that a scan from one address may cause: a handful of reasons,
	// each once, and then one a minute.
	scanLines = 20
)

// held is the state that must be the same before and after.
type held struct {
	primary string
	epoch   uint64
	pids    map[string]int
	memory  map[string]memory
	logged  int64 // bytes of the primary's log
	since   time.Time
	stalls  *stalls.Detector
}

func (r *rig) hold(t *testing.T) held {
	t.Helper()
	p := r.primary(t)
	s, err := r.StatusOf(t.Context(), p)
	must(t, err)
	h := held{primary: p, epoch: s.GetEpoch(), logged: r.logSize(t, p), since: time.Now(), stalls: new(stalls.Detector),
		pids: map[string]int{}, memory: map[string]memory{}}
	go h.stalls.Run(t.Context())
	for _, node := range cluster.Nodes {
		h.pids[node] = r.PID(node)
		h.memory[node] = r.settled(t, node)
	}
	return h
}

// expect checks that nothing has failed over or restarted, that failover is armed, and that no
// node's memory has grown by more than allowed.
func (h held) expect(t *testing.T, r *rig, crowd int64) {
	t.Helper()
	for _, node := range cluster.Nodes {
		if r.PID(node) != h.pids[node] {
			t.Fatalf("%s was restarted", node)
		}
		before, now := h.memory[node], memory{resident: r.resident(t, node)}
		now.live = r.collect(t, node) // after the other measurement, which must show the peak
		t.Logf("%s: %d MB, %d MB before; in use %d MB, %d MB before",
			node, now.resident>>20, before.resident>>20, now.live>>20, before.live>>20)
		if now.resident-before.resident > crowd+slackBytes {
			t.Errorf("%s has grown from %d to %d MB", node, before.resident>>20, now.resident>>20)
		}
		if now.live-before.live > crowd+keptBytes {
			t.Errorf("%s uses %d MB, and used %d MB before", node, now.live>>20, before.live>>20)
		}
	}
	// the other node's response may be slightly late
	r.eventually(t, "the gate is open and failover armed", func(ctx context.Context) error {
		s, err := r.Status(ctx, h.primary)
		if err == nil && (!cluster.Self(s).GetGateOpen() || !s.GetArmed()) {
			err = fmt.Errorf("gate: %s; not armed: %q; this machine stalled for %v",
				cluster.Self(s).GetGateReason(), s.GetNotArmed(), h.stalls.Since(h.since))
		}
		return err
	})
	s, err := r.StatusOf(t.Context(), h.primary)
	must(t, err)
	if s.GetEpoch() != h.epoch {
		t.Errorf("epoch %d became %d", h.epoch, s.GetEpoch())
	}
	for _, l := range r.logged(t, h.primary, h.logged) {
		if l["msg"] != "cluster record changed" {
			continue
		}
		// A machine that stalls for a moment may make the primary go solo.
		if late := h.stalls.Since(h.since); l["kind"] == "solo" && late < 200*time.Millisecond {
			t.Errorf("the record said solo, but this machine stalled for only %v: %v", late, map[string]string(l))
		}
		t.Logf("the record changed meanwhile: %v", map[string]string(l))
	}
}

// writes writes through both nodes until stop is called, which checks how long they took.
func (r *rig) writes(t *testing.T) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for _, node := range cluster.DataNodes {
		all.Go(func() {
			longest, n := time.Duration(0), 0
			for ctx.Err() == nil {
				began := time.Now()
				once, done := context.WithTimeout(t.Context(), maxWriteLatency)
				_, err := r.clients[node].Put(once, "hardness/"+node, fmt.Sprint(n))
				done()
				if err != nil {
					t.Errorf("a write through %s, after %d successful ones: %v", node, n, err)
					return
				}
				longest, n = max(longest, time.Since(began)), n+1
				time.Sleep(20 * time.Millisecond)
			}
			t.Logf("%d writes through %s, the longest took %v", n, node, longest.Round(time.Millisecond))
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}

// affordable is how many connections this process and a node's may have.
func affordable(t *testing.T) int {
	t.Helper()
	var l unix.Rlimit
	must(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &l)) // Go has raised it, and does so in the nodes' processes
	const own = 3000                                // of a node's process, and of this one
	n := crowdSize
	if room := int(min(l.Cur, 1<<20)) - own; room*3/4 < n {
		n = max(room*3/4-100, 100)
		t.Logf("only %d of %d clients: a process may have %d files open here", n, crowdSize, l.Cur)
	}
	return n
}

// idleGreeting starts an HTTP/2 connection: the preface and empty settings.
const idleGreeting = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"

func TestTenThousandIdleClients_DoNotDisturbCluster(t *testing.T) {
	r := seen{armed(t)}
	n := affordable(t)
	h := r.hold(t)
	stop := r.writes(t)
	conns := r.connectIdle(t, h.primary, n)
	h.expect(t, r.rig, int64(n)*crowdBytes)
	r.disconnect(t, h.primary, conns)
	stop()
}

// connectIdle returns n connections, once the node has accepted them.
func (r seen) connectIdle(t *testing.T, node string, n int) []net.Conn {
	t.Helper()
	var conns []net.Conn
	at := fmt.Sprintf("127.0.0.1:%d", r.ClientPort(node))
	for range n {
		c, err := net.DialTimeout("tcp", at, maxWriteLatency)
		must(t, err)
		t.Cleanup(func() { c.Close() })
		conns = append(conns, c)
		_, err = io.WriteString(c, idleGreeting)
		must(t, err)
	}
	r.eventually(t, "all are connected", func(context.Context) error {
		if got := r.openClients(t, node); got < n {
			return fmt.Errorf("%d of %d", got, n)
		}
		return nil
	})
	return conns
}

// disconnect closes the connections at once, and waits until the node has too.
func (r seen) disconnect(t *testing.T, node string, conns []net.Conn) {
	t.Helper()
	for _, c := range conns {
		c.Close()
	}
	r.eventually(t, "none is counted any more", func(context.Context) error {
		if got := r.openClients(t, node); got > 100 {
			return fmt.Errorf("%d are", got)
		}
		return nil
	})
}

func (r seen) openClients(t *testing.T, node string) int {
	t.Helper()
	return int(value(t, r.metrics(t, node), "kineshim_connections", "client"))
}

// After 10 to 20 s without a request, clients are passed to the gRPC server, which costs more than
// their connecting did.
func TestIdleClientsThatStay_DoNotDisturbCluster(t *testing.T) {
	testenv.Long(t, "cluster-test")
	r := armed(t)
	h := r.hold(t)
	defer r.writes(t)()
	conns := seen{r}.connectIdle(t, h.primary, affordable(t))
	for _, c := range conns {
		must(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
		frames := http2.NewFramer(nil, c)
		for acknowledged := false; !acknowledged; { // only the gRPC server acknowledges settings
			f, err := frames.ReadFrame()
			must(t, err)
			acknowledged = f.Header().Flags.Has(http2.FlagSettingsAck)
		}
	}
	seen{r}.disconnect(t, h.primary, conns)
	h.expect(t, r, int64(len(conns))*servedBytes)
}

func TestTenThousandWatches_DoNotDisturbCluster(t *testing.T) {
	r := armed(t)
	h := r.hold(t)
	c := etcdClient(t, nil, r.ClientURL(h.primary))
	stop := r.writes(t)
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(t.Context()))
	defer cancel()
	key := func(i int) string { return fmt.Sprintf("hardness/watched/%05d", i) }
	var channels []clientv3.WatchChan
	for i := range crowdSize {
		channels = append(channels, c.Watch(ctx, key(i), clientv3.WithCreatedNotify()))
	}
	within := time.After(failoverWithin)
	next := func(i int) clientv3.WatchResponse {
		select {
		case w, ok := <-channels[i]:
			if !ok || w.Err() != nil {
				t.Fatalf("watch %d was closed: %v", i, w.Err())
			}
			return w
		case <-within:
			t.Fatalf("watch %d is silent", i)
		}
		panic("unreachable")
	}
	for i := range channels {
		if !next(i).Created {
			t.Fatalf("watch %d was not created", i)
		}
	}
	h.expect(t, r, crowdSize*watchBytes)
	within = time.After(failoverWithin) // measuring may have taken long
	for i := 0; i < crowdSize; i += 97 {
		_, err := c.Put(ctx, key(i), "v")
		must(t, err)
		if w := next(i); len(w.Events) != 1 || string(w.Events[0].Kv.Key) != key(i) {
			t.Fatalf("watch %d received %v", i, w.Events)
		}
	}
	stop()
	h.expect(t, r, crowdSize*watchBytes)
}

// Hashing a password keeps a core busy for about 50 ms. A flood of such requests must delay neither
// other requests nor heartbeats.
func TestAuth_PasswordFloodDoesNotDisturbCluster(t *testing.T) {
	r := armed(t)
	h := r.hold(t)
	c := etcdClient(t, nil, r.ClientURL(h.primary))
	const user = "hardness"
	// there is none if the test failed early
	defer func() { _, _ = c.UserDelete(context.WithoutCancel(t.Context()), user) }()
	ctx, cancel := context.WithTimeout(t.Context(), floodFor)
	defer cancel()
	stop := r.writes(t)
	var all sync.WaitGroup
	var hashed, refused atomic.Int64
	for range 100 + 20*runtime.NumCPU() { // more than can be queued
		all.Go(func() {
			for ctx.Err() == nil {
				_, err := c.UserAdd(ctx, user, "password")
				switch {
				case err == nil || strings.Contains(err.Error(), "already exists"):
					hashed.Add(1)
				case strings.Contains(err.Error(), "too many passwords"):
					refused.Add(1)
				case ctx.Err() == nil:
					t.Errorf("%v", err)
					return
				}
			}
		})
	}
	all.Wait()
	stop()
	h.expect(t, r, 0)
	t.Logf("%d passwords were hashed, %d were refused", hashed.Load(), refused.Load())
	if hashed.Load() == 0 || refused.Load() == 0 {
		t.Error("there was no flood, or it was not limited")
	}
}

// A client at another address scans all ports, sends garbage and incomplete handshakes, and leaves
// silent connections open.
func TestGarbage_OnEveryPortDoesNotDisturbCluster(t *testing.T) {
	r := armed(t)
	h := r.hold(t)
	before := map[string]int{}
	for _, node := range cluster.Nodes {
		before[node] = r.refusalLines(t, node)
	}
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	ctx, cancel := context.WithTimeout(t.Context(), scanFor)
	defer cancel()
	stop := r.writes(t)
	var all sync.WaitGroup
	ports := r.everyPort()
	connected := make([]atomic.Int64, len(ports))
	for i := range 3 * len(ports) {
		all.Go(func() {
			scan(ctx, rand.New(rand.NewPCG(seed, uint64(i))), ports[i%len(ports)], &connected[i%len(ports)])
		})
	}
	all.Wait()
	stop()
	for i, port := range ports {
		if connected[i].Load() == 0 {
			t.Errorf("nothing was sent to port %d: no connection could be made", port)
		}
	}
	h.expect(t, r, 0)
	for _, node := range cluster.Nodes {
		if n := r.refusalLines(t, node) - before[node]; n > scanLines {
			t.Errorf("the scan caused %d lines in %s's log", n, node)
		}
	}
}

// A client at another address opens as many silent connections as it can, to all ports of the data
// nodes. Nothing fails over. If the primary is killed meanwhile, the other node still takes over,
// and the old one still comes back, although that needs new connections between the nodes and to
// PostgreSQL.
func TestSilentConnections_DoNotBlockMembers(t *testing.T) {
	r := armed(t)
	h := r.hold(t)
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var opened atomic.Int64
	for _, node := range cluster.DataNodes {
		p := r.Ports(node)
		for _, port := range []int{p.Peer, p.Raft, p.Postgres} {
			all.Go(func() { besiege(ctx, port, &opened) })
		}
	}
	defer func() { cancel(); all.Wait() }()
	stop := r.writes(t)
	time.Sleep(scanFor)
	stop()
	h.expect(t, r, 0)
	if opened.Load() < 6*besiegers {
		t.Errorf("only %d connections were opened", opened.Load())
	}

	must(t, r.KillNode(h.primary))
	standby := cluster.Other(h.primary)
	r.eventually(t, standby+" takes over", func(ctx context.Context) error {
		if p := r.Primary(ctx); p != standby {
			return fmt.Errorf("the primary is %q", p)
		}
		return nil
	})
	r.create(t, standby, "hardness/besieged")
	must(t, os.RemoveAll(filepath.Join(r.DataDir(h.primary), "pgdata"))) // so that it must be cloned too
	r.start(t, h.primary)
	armedAgain, done := context.WithTimeout(t.Context(), armWithin)
	defer done()
	must(t, r.WaitArmed(armedAgain))
}

// besiegers is how many connections besiege holds. It exceeds the number of unauthenticated
// connections that a PostgreSQL with 100 max_connections accepts.
const besiegers = 300

// besiege holds silent connections to a port until ctx is canceled, and replaces those that are
// closed.
func besiege(ctx context.Context, port int, opened *atomic.Int64) {
	var all sync.WaitGroup
	d := net.Dialer{LocalAddr: stranger, Timeout: time.Second}
	for range besiegers {
		all.Go(func() {
			for ctx.Err() == nil {
				if c, err := d.DialContext(ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", port)); err == nil {
					opened.Add(1)
					end := context.AfterFunc(ctx, func() { c.Close() })
					_, _ = io.Copy(io.Discard, c) // until it is closed
					end()
					c.Close()
				}
				select {
				case <-ctx.Done():
				case <-time.After(200 * time.Millisecond):
				}
			}
		})
	}
	all.Wait()
}

// everyPort returns all ports on which the nodes listen.
func (r *rig) everyPort() []int {
	var all []int
	for _, node := range cluster.Nodes {
		p := r.Ports(node)
		all = append(all, p.Client, p.Peer, p.Raft, p.Postgres, p.HTTP)
	}
	return slices.DeleteFunc(all, func(p int) bool { return p == 0 })
}

// refusalLines counts the lines about refused connections in the node's log.
func (r *rig) refusalLines(t *testing.T, node string) int {
	t.Helper()
	b, err := os.ReadFile(r.LogPath(node))
	must(t, err)
	n := 0
	for line := range bytes.Lines(b) {
		if bytes.Contains(line, []byte("refused")) {
			n++
		}
	}
	return n
}

// stranger is another machine's address. The nodes are at 127.0.0.1.
var stranger = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}

// scan opens connections to a port, one at a time, until ctx is canceled, and sends something
// different on each. It keeps some open, and counts all.
func scan(ctx context.Context, rng *rand.Rand, port int, connected *atomic.Int64) {
	const keep = 40
	var open []net.Conn
	defer func() {
		for _, c := range open {
			c.Close()
		}
	}()
	d := net.Dialer{LocalAddr: stranger, Timeout: time.Second}
	for ctx.Err() == nil {
		c, err := d.DialContext(ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			time.Sleep(time.Millisecond)
			continue
		}
		connected.Add(1)
		_ = c.SetDeadline(time.Now().Add(100 * time.Millisecond))
		say(ctx, rng, c)
		if open = append(open, c); len(open) > keep {
			open[0].Close()
			open = open[1:]
		}
	}
}

// say sends something that no client of ours would. It expects no response.
func say(ctx context.Context, rng *rand.Rand, c net.Conn) {
	garbage := func(most int) []byte {
		b := make([]byte, rng.IntN(most))
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		return b
	}
	switch rng.IntN(8) {
	case 0: // nothing
	case 1:
		_, _ = c.Write(garbage(64 << 10))
	case 2: // TLS, followed by garbage
		_ = tls.Client(c, &tls.Config{InsecureSkipVerify: true, ServerName: "c1.kineshim.internal"}).HandshakeContext(ctx)
	case 3: // half of a TLS record
		_, _ = c.Write(append([]byte{0x16, 3, 1, 0x40, 0}, garbage(1000)...))
	case 4: // a Raft hello for an unknown cluster
		hello := fmt.Sprintf(`{"cluster":"%x","from":"a-1","to":"b-1"}`, garbage(50))
		_, _ = c.Write(append([]byte{'K', 'S', 'R', '1', byte(len(hello) >> 8), byte(len(hello))}, hello...))
	case 5: // HTTP/2 with frames of any kind
		_, _ = io.WriteString(c, idleGreeting)
		_, _ = c.Write(garbage(4 << 10))
	case 6: // HTTP
		_, _ = io.WriteString(c, "GET /"+strings.Repeat("x", rng.IntN(40<<10))+" HTTP/1.1\r\nHost: x\r\n")
	case 7: // a PostgreSQL startup message for an unknown user
		_, _ = c.Write(append([]byte{0, 0, 0, 40, 0, 3, 0, 0}, garbage(60)...))
	}
	_, _ = c.Read(make([]byte, 512))
}
