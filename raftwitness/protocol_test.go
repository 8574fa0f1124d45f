package raftwitness

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/memnet"

	"github.com/google/go-cmp/cmp"

	"kineshim/testkit/testenv"
)

var update = flag.Bool("update", false, "rewrite testdata; read the difference before you commit it")

// protocolTest records in testdata/protocol what real voters send and answer. Voters of different
// versions talk to each other, so a difference there breaks running clusters.
//
// The test frames and parses the messages itself, so that it notices a change in the code under
// test.
type protocolTest struct {
	t           *testing.T
	dir         string
	net         *memnet.Network
	ids         map[string]member.Identity
	authority   *pki.Authority
	credentials map[string]*pki.Credentials

	mu sync.Mutex // guards the fields below
	// out is the transcript.
	out strings.Builder
	// random has a readable name for each random ID that the voters have made.
	random map[string]string
	// heard has the first hello of each kind that a real voter has sent, by "a → w kind".
	heard map[string]string
	// present is how the scripted members answer when they are asked who they are.
	present map[string]string
}

const (
	protocolCluster = "00112233445566ff"
	protocolPromise = time.Second
)

// testProtocol runs a script in virtual time and compares its transcript.
func testProtocol(t *testing.T, name string, script func(*protocolTest)) {
	dir := votertest.MemoryDir(t)
	var got string
	synctest.Test(t, func(t *testing.T) {
		p := &protocolTest{t: t, dir: dir, net: memnet.New(1), ids: map[string]member.Identity{},
			credentials: map[string]*pki.Credentials{},
			random:      map[string]string{}, heard: map[string]string{}, present: map[string]string{}}
		var peers []member.Peer
		for _, name := range votertest.Names {
			role := record.Data
			if name == "w" {
				role = record.Witness
			}
			peers = append(peers, member.Peer{Name: name, ServerID: name + "-1", Role: role, Raft: name})
		}
		p.authority = votertest.NewAuthority(t, protocolCluster)
		for _, m := range peers {
			p.ids[m.Name] = member.Identity{
				ClusterID: protocolCluster, Name: m.Name, ServerID: m.ServerID, Role: m.Role, Founder: "a",
				Promise: protocolPromise, Peers: peers,
			}
			p.credentials[m.Name] = votertest.Enrolled(t, p.authority, p.ids[m.Name], time.Hour)
		}
		script(p)
		got = p.out.String()
	})
	path := filepath.Join("testdata", "protocol", name+".txt")
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(strings.Split(string(want), "\n"), strings.Split(got, "\n")); d != "" {
		t.Errorf("%s differs (-want +got). Running clusters rely on it; go test -update rewrites it:\n%s", path, d)
	}
}

// title begins a paragraph of the transcript.
func (p *protocolTest) title(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.out.Len() > 0 {
		p.out.WriteByte('\n')
	}
	fmt.Fprintf(&p.out, "# "+format+"\n", args...)
}

func (p *protocolTest) print(from, to, message string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(&p.out, "%s → %s  %s\n", from, to, p.readable(message))
}

// start runs a real voter until the test ends. The other members are scripted.
func (p *protocolTest) start(name string, change func(*Config)) *Node {
	p.t.Helper()
	cfg := Config{
		Dir: filepath.Join(p.dir, name, "raft"), Identity: p.ids[name], Credentials: p.credentials[name],
		Dial: p.net.Dialer(name), Log: votertest.Log(name),
	}
	begun := time.Now()
	cfg.Clock = func() time.Duration { return time.Since(begun) + time.Hour }
	if change != nil {
		change(&cfg)
	}
	l := transport.NewListener(p.net.Listen(name), votertest.Log(name))
	cfg.Listener = l
	n, err := Open(cfg)
	if err != nil {
		p.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	p.t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			p.t.Error(err)
		}
		l.Close()
	})
	return n
}

// listen answers as a scripted member, until the test ends, and notes what it hears.
func (p *protocolTest) listen(name string) {
	ln := p.net.Listen(name)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer c.Close()
				c.SetDeadline(time.Now().Add(time.Second))
				s := tls.Server(c, p.credentials[name].Server(func(pki.ID) error { return nil }, "kineshim-raft/1"))
				if hello, err := readRaw(s); err == nil {
					writeRaw(s, p.hear(name, hello))
				}
			})
		}
	})
	p.t.Cleanup(func() { ln.Close(); wg.Wait() })
}

// hear notes a hello and returns the scripted member's answer.
func (p *protocolTest) hear(name, hello string) string {
	var h map[string]any
	if err := json.Unmarshal([]byte(hello), &h); err != nil {
		p.t.Error(err)
	}
	kind := "connect"
	for _, k := range []string{"departed", "ask", "meet", "probe", "link", "void", "renew"} {
		if h[k] != nil {
			kind = k
		}
	}
	from, _, _ := strings.Cut(fmt.Sprint(h["from"]), "-")
	p.mu.Lock()
	defer p.mu.Unlock()
	if key := fmt.Sprintf("%s → %s  %s", from, name, kind); p.heard[key] == "" {
		p.heard[key] = hello
	}
	answer := fmt.Sprintf(`{"server":%q,"claim":{"log":"the log of %s","life":1,"nonce":"run 1"}}`, h["to"], name)
	if kind == "ask" && p.present[name] != "" {
		answer = p.present[name]
	}
	return answer
}

// told waits until the real voter has sent a message of the kind, and prints it.
func (p *protocolTest) told(from, to, kind string) {
	p.t.Helper()
	key, hello := fmt.Sprintf("%s → %s  %s", from, to, kind), ""
	testenv.Until(p.t, key, func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		hello = p.heard[key]
		return hello != ""
	})
	p.print(from, to, hello)
}

// asks has a scripted member send a hello to a real one, and prints the answer. more is JSON that
// changes or extends what all hellos have in common.
func (p *protocolTest) asks(from, to, more string) {
	p.t.Helper()
	p.print(from, to, more)
	hello := map[string]any{"cluster": protocolCluster, "from": from + "-1", "to": to + "-1", "promise": protocolPromise}
	if err := json.Unmarshal([]byte(more), &hello); err != nil {
		p.t.Fatal(err)
	}
	b, err := json.Marshal(hello)
	if err != nil {
		p.t.Fatal(err)
	}
	dial := p.credentials[from].DialTLS(p.net.Dialer(from), func(pki.ID) error { return nil }, "kineshim-raft/1")
	c, err := dial(to, protocolPromise)
	if err != nil {
		p.t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(protocolPromise))
	answer := ""
	if err = writeRaw(c, string(b)); err == nil {
		answer, err = readRaw(c)
	}
	if err != nil {
		answer = "no answer"
	}
	p.print(to, from, answer)
	if !strings.HasPrefix(answer, `{"error"`) &&
		!regexp.MustCompile(`"(ask|meet|void|renew|departed)":`).MatchString(more) {
		return // the connection is Raft's from here on
	}
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		p.t.Errorf("%s leaves the connection open after %s: %v", to, more, err)
	}
}

// readRaw reads one message: a magic number, the length in two bytes, JSON.
func readRaw(c net.Conn) (string, error) {
	head := make([]byte, 6)
	if _, err := io.ReadFull(c, head); err != nil {
		return "", err
	}
	if string(head[:4]) != "KSR1" {
		return "", fmt.Errorf("a message begins with %q", head)
	}
	b := make([]byte, binary.BigEndian.Uint16(head[4:]))
	_, err := io.ReadFull(c, b)
	return string(b), err
}

func writeRaw(c net.Conn, message string) error {
	_, err := c.Write(append(binary.BigEndian.AppendUint16([]byte("KSR1"), uint16(len(message))), message...))
	return err
}

// meanings stand for the human-readable texts in messages, whose wording may change.
var meanings = []struct{ words, meaning string }{
	{"is not renewed", "a stranger's certificate is not renewed"},
	{"is not known here", "this cluster is not served here"},
	{"one of the two was re-enrolled", "the caller means another incarnation"},
	{"they must be equal", "the heartbeat timeouts differ"},
	{"its certificate belongs to", "the certificate names another member"},
	{"doesn't understand level", "the caller's version is too old"},
	{"is not a voter of this cluster", "the caller is no voter"},
	{"still running", "the called one has not departed"},
	{"this voter is void", "the called one is void"},
	{"an operator has", "given up by the operator"},
	{"was re-enrolled on", "replaced by the operator"},
	{"cannot renew certificates", "only data nodes renew certificates"},
	{"certificate request", "not a certificate request"},
	{"was wiped:", "the caller has lost its Raft log"},
	{"was restored:", "the caller has an older copy of its Raft log"},
	{"was duplicated:", "two processes run as the caller"},
}

var (
	wordsPattern   = regexp.MustCompile(`"(error|void|why)":"((?:[^"\\]|\\.)*)"`)
	commandPattern = regexp.MustCompile(`shimctl (node|witness) replace( [a-z])?`)
	randomPattern  = regexp.MustCompile(`"([0-9a-f]{16})"`)
	sealPattern    = regexp.MustCompile(`"seal":"[0-9a-f]{32}"`)
	longPattern    = regexp.MustCompile(`"(version|clock|certificate|renew)":"[^"]+"`)
)

// readable replaces what differs from run to run, and texts by their meanings. p.mu is held.
func (p *protocolTest) readable(message string) string {
	message = wordsPattern.ReplaceAllStringFunc(message, func(s string) string {
		m := wordsPattern.FindStringSubmatch(s)
		for _, known := range meanings {
			if strings.Contains(m[2], known.words) {
				meaning := known.meaning
				if command := commandPattern.FindString(m[2]); command != "" {
					meaning += ": " + command
				}
				return fmt.Sprintf(`"%s":<%s>`, m[1], meaning)
			}
		}
		return s
	})
	message = randomPattern.ReplaceAllStringFunc(message, func(s string) string {
		if s == `"`+protocolCluster+`"` {
			return s
		}
		if p.random[s] == "" {
			p.random[s] = fmt.Sprintf("<random %d>", len(p.random)+1)
		}
		return p.random[s]
	})
	message = sealPattern.ReplaceAllString(message, `"seal":<seal>`)
	return longPattern.ReplaceAllString(message, `"$1":<$1>`)
}

// firstRun is a claim of a.
const firstRun = `"log":"the log of a","life":1,"nonce":"run 1","term":3,"index":7,"version":"v1","level":2`

func TestProtocol_WitnessReplies(t *testing.T) {
	testProtocol(t, "witness-answers", func(p *protocolTest) {
		p.start("w", nil)
		p.listen("a")
		p.title("a connects, introduces itself, asks, announces that b's process has ended")
		p.asks("a", "w", `{"claim":{`+firstRun+`}}`)
		p.asks("a", "w", `{"claim":{`+firstRun+`},"meet":true}`)
		p.asks("a", "w", `{"ask":true}`)
		p.asks("a", "w", `{"ask":true,"to":"whoever"}`)
		p.asks("b", "w", `{"departed":5}`)

		p.title("refused, and free to try again")
		p.asks("a", "w", `{"cluster":"another"}`)
		p.asks("a", "w", `{"to":"w-0"}`)
		p.asks("a", "w", `{"promise":2000000000}`)
		p.asks("a", "w", `{"from":"b-1"}`)
		p.asks("a", "w", `{"departed":5,"promise":2000000000}`)
		p.asks("w", "w", `{"departed":5}`)
		p.asks("a", "w", `{"claim":{`+firstRun+`},"renew":"AAAA"}`)

		p.title("a voter of the first version claims nothing")
		p.asks("b", "w", `{}`)

		p.title("a has another log; an older run of its log; the same run with another nonce. " +
			"The witness shows a what a has stated")
		p.asks("a", "w", `{"claim":{`+firstRun+
			`,"statement":{"log":"the log of a","life":1,"nonce":"run 1","term":3,"index":6,`+
			`"seal":"0123456789abcdef0123456789abcdef"}}}`)
		p.asks("a", "w", `{"claim":{"log":"another log","life":1,"nonce":"run 1"}}`)
		p.asks("a", "w", `{"claim":{"log":"the log of a","life":1,"nonce":"run 1a"}}`)
		p.asks("a", "w", `{"claim":{"log":"the log of a","life":2,"nonce":"run 2","term":2,"index":7}}`)

		p.title("a is in its next run, while the run before still answers at a's address: the witness asks there")
		p.present["a"] = `{"server":"a-1","claim":{"log":"the log of a","life":1,"nonce":"run 1"}}`
		p.asks("a", "w", `{"claim":{"log":"the log of a","life":2,"nonce":"run 2","term":3,"index":7}}`)
		p.told("w", "a", "ask")
		p.title("the run before has ended")
		p.present["a"] = `{"server":"a-1","claim":{"log":"the log of a","life":2,"nonce":"run 2"}}`
		p.asks("a", "w", `{"claim":{"log":"the log of a","life":2,"nonce":"run 2","term":3,"index":7}}`)
		p.asks("a", "w", `{"claim":{`+firstRun+`}}`)

		p.title("a witness is void when a data node that continued alone says so")
		p.asks("a", "w", `{"claim":{"generation":1,"generationID":"a-2","incarnation":2,"epoch":4},`+
			`"void":"an operator has abandoned this voter: a continued alone"}`)
		p.asks("b", "w", `{}`)
		p.asks("b", "w", `{"ask":true}`)
	})
}

func TestProtocol_DataNodeReplies(t *testing.T) {
	testProtocol(t, "data-node-answers", func(p *protocolTest) {
		p.start("b", func(c *Config) {
			c.Certify = func(pki.ID, []byte) ([]byte, error) { return []byte("new certificate"), nil }
		})
		p.title("a connects, introduces itself, asks; w has its certificate renewed")
		p.asks("a", "b", `{"claim":{`+firstRun+`}}`)
		p.asks("a", "b", `{"claim":{`+firstRun+`},"meet":true}`)
		p.asks("a", "b", `{"ask":true}`)
		p.asks("a", "b", `{"ask":true,"rival":"nonce of another run"}`)
		p.asks("w", "b", `{"renew":"AAAA"}`)

		p.title("a data node refuses without a proof")
		p.asks("a", "b", `{"claim":{"log":"another log","life":1,"nonce":"run 1"}}`)

		p.title("no witness can declare a data node void; a data node can only with a later generation")
		p.asks("w", "b", `{"claim":{"generation":1,"generationID":"w-2","incarnation":2},`+
			`"void":"an operator has abandoned it"}`)
		p.asks("a", "b", `{"void":"an operator has abandoned it"}`)
		p.asks("a", "b", `{"claim":{`+firstRun+`}}`)
		p.asks("a", "b", `{"claim":{"generation":1,"generationID":"a-2","incarnation":2},`+
			`"void":"an operator has abandoned it"}`)
		p.asks("a", "b", `{"claim":{`+firstRun+`}}`)
	})
}

// b continued alone, in a cluster whose record is at level 2. a was abandoned. So was w, which was
// then re-enrolled.
func TestProtocol_RepliesAfterContinuingAlone(t *testing.T) {
	testProtocol(t, "alone", func(p *protocolTest) {
		var next record.Record
		var err error
		for _, c := range []record.Command{
			{Kind: record.Init, By: "a", Node: "a", ClusterID: protocolCluster, SystemID: 7, Members: p.ids["a"].Members()},
			{Kind: record.Alone, Epoch: 1, By: "b", Node: "b", ServerID: "b-2"},
			{Kind: record.Replace, Epoch: 2, By: "b", Node: "w", OldServerID: "w-1", ServerID: "w-2"},
		} {
			if err == nil {
				next, err = next.Apply(c)
			}
		}
		next.RaisedTo = 2
		if err != nil {
			p.t.Fatal(err)
		}
		id, err := p.ids["b"].Enrol(&next, "b", func(string) string { return "" })
		if err == nil {
			err = makeLog(filepath.Join(p.dir, "b", "raft"), id, next, 5, 20, votertest.Log("b"))
		}
		if err != nil {
			p.t.Fatal(err)
		}
		p.ids["b"], p.credentials["b"] = id, votertest.Enrolled(p.t, p.authority, id, time.Hour)
		p.listen("a")
		p.listen("w")
		p.start("b", nil)
		p.title("b tells a that it was given up, and introduces itself to w")
		p.told("b", "a", "void")
		p.told("b", "w", "meet")
		p.title("members that were given up or replaced are told so, whatever they say")
		for _, more := range []string{`{}`, `{"ask":true}`, `{"departed":9}`, `{"renew":"AAAA"}`} {
			p.asks("a", "b", more)
		}
		p.asks("w", "b", `{}`)
		w := p.ids["w"]
		w.ServerID = "w-2"
		p.credentials["w"] = votertest.Enrolled(p.t, p.authority, w, time.Hour)
		p.title("the new witness runs a version that is too old, and then a later one")
		p.asks("w", "b", `{"from":"w-2","to":"b-2","claim":{"log":"the log of w","life":1,"nonce":"run 1"}}`)
		p.asks("w", "b", `{"from":"w-2","to":"b-2","claim":{"log":"the log of w","life":1,"nonce":"run 1","level":2}}`)
		p.title("a server that b does not know is believed if its record is later")
		w.ServerID = "w-3"
		p.credentials["w"] = votertest.Enrolled(p.t, p.authority, w, time.Hour)
		p.asks("w", "b", `{"from":"w-3","to":"b-2","claim":{"level":2}}`)
		p.asks("w", "b", `{"from":"w-3","to":"b-2","renew":"AAAA"}`)
		p.asks("w", "b", `{"from":"w-3","to":"b-2","claim":{"generation":1,"generationID":"b-2","incarnation":9,"level":2}}`)
	})
}

func TestHellosOfAStartingVoter(t *testing.T) {
	testProtocol(t, "hellos", func(p *protocolTest) {
		for _, name := range []string{"a", "b"} {
			p.listen(name)
		}
		p.credentials["w"] = votertest.Enrolled(p.t, p.authority, p.ids["w"], time.Hour)
		time.Sleep(50 * time.Minute) // the certificate is due
		p.start("w", nil)
		p.title("a witness introduces itself to both, has its certificate renewed, and later connects for an election")
		for _, kind := range []string{"meet", "renew", "connect"} {
			for _, to := range []string{"a", "b"} {
				p.told("w", to, kind)
			}
		}
	})
}

// Depart is for a process that isn't a voter, which dials by itself.
func TestHelloOfADeathwatch(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	said := make(chan string, 1)
	go func() {
		defer close(said)
		c, err := ln.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		if hello, err := readRaw(c); err == nil {
			said <- hello
			writeRaw(c, `{"departed":7}`)
		}
	}()
	peers := []member.Peer{{
		Name: "w", ServerID: "w-1", Role: record.Witness, Raft: ln.Addr().String(),
	}}
	id := member.Identity{ClusterID: protocolCluster, Name: "a", ServerID: "a-1", Promise: protocolPromise, Peers: peers}
	if err := transport.Depart(votertest.Timeout(t, votertest.Patience), nil, id, peers[0], 7); err != nil {
		t.Error(err)
	}
	const want = `{"cluster":"00112233445566ff","from":"a-1","to":"w-1","promise":1000000000,"departed":7}`
	if got := <-said; got != want {
		t.Errorf("said %s, want %s", got, want)
	}
}
