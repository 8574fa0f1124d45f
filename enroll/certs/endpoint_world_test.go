package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/record"
	pb "kineshim/proto"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
)

var discard = slog.New(slog.DiscardHandler)

// world has two servers with real certificate files, and a client on each that reads its CA file at startup.
type world struct {
	t       *testing.T
	random  *rand.Rand
	now     time.Time
	servers [2]*server
	// crashes has the file after whose write each crash has happened.
	crashes []string
}

type clientKind int

const (
	k3sClient   clientKind = iota // systemd knows it
	otherClient                   // systemd doesn't, or there is no systemd
	noClient
)

type server struct {
	*world
	cfg   config.Node
	id    member.Identity
	files clientcerts.Dir
	other *server

	// renewal is nil while kineshim is down. isOld means that it runs 0.7.0.
	renewal *EndpointRenewal
	isOld   bool
	// isAbsent means that it was replaced, and its successor hasn't joined.
	isAbsent bool

	kind       clientKind
	roots      *x509.CertPool // what the client has read
	invocation int
	connectsAt time.Time

	// writes is nil unless the server is about to crash. It reads the events of inotify.
	writes  *writeLog
	inotify int
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func newWorld(t *testing.T, seed uint64, kinds ...clientKind) *world {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), now: time.Now()}
	authority := votertest.NewAuthority(t, "c")
	for i, name := range []string{"a", "b"} {
		s := &server{world: w, kind: kinds[i]}
		s.id = member.Identity{ClusterID: "c", Name: name, ServerID: name + "-1", Role: record.Data}
		s.cfg = config.Node{
			Name: name, DataDir: votertest.MemoryDir(t), CertificateLifetime: time.Hour, AcceptPlainText: new(false),
			Members: map[string]config.Member{name: {Postgres: "127.0.0.1:3"}},
		}
		s.files = clientcerts.In(s.cfg.DataDir)

		var err error
		s.inotify, err = unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
		w.must(err)
		t.Cleanup(func() { unix.Close(s.inotify) })

		e, err := s.id.Enrolment(authority, time.Hour)
		w.must(err)
		w.must(e.Certificates.Save(s.tlsDir()))
		s.start()
		s.restartClient()
		w.servers[i] = s
	}
	w.servers[0].other, w.servers[1].other = w.servers[1], w.servers[0]
	return w
}

func (s *server) tlsDir() string { return member.CertificatesDir(s.cfg.DataDir) }

func (s *server) authorities() pki.ClientAuthorities {
	cas, err := pki.LoadClientAuthorities(s.tlsDir())
	s.must(err)
	return cas
}

func (s *server) start() {
	store, err := Load(s.cfg, s.id, discard)
	s.must(err)
	s.renewal = &EndpointRenewal{
		Store: store, Peer: peerOf{s}, Alone: func() bool { return s.other.isAbsent }, Log: discard,
		Clients: EndpointClients{Node: s.cfg.Name, Dir: s.files, Services: s.services, Connections: s.connections},
	}
	s.connectsAt = s.now.Add(time.Duration(s.random.IntN(120)) * time.Second)

	if s.isOld {
		s.renewLikeOldRelease()
		return
	}
	s.must(store.IssueClientCertificates(new(s.cfg), discard))
	s.renewal.start(s.now)
}

// renewLikeOldRelease writes only the signer to the CA file, and leaves the files that 0.7.0 doesn't know.
func (s *server) renewLikeOldRelease() {
	const unknown = "ca-renewal.json"
	path, aside := filepath.Join(string(s.files), unknown), filepath.Join(s.cfg.DataDir, unknown)
	exists := os.Rename(path, aside) == nil

	s.must(os.RemoveAll(s.files.CA()))
	renewer, err := ClientRenewer(s.cfg)
	s.must(err)
	s.must(renewer.Renew(time.Now()))

	if exists {
		s.must(os.Rename(aside, path))
	}
}

func (s *server) restartClient() {
	text, err := os.ReadFile(s.files.CA())
	s.must(err)
	s.roots, s.connectsAt = x509.NewCertPool(), s.now
	s.roots.AppendCertsFromPEM(text)
	s.invocation++
}

func (s *server) services(context.Context) (map[string]string, error) {
	s.mayCrash()
	switch {
	case s.random.IntN(4) == 0:
		return nil, errors.New("systemd doesn't answer")
	case s.kind == k3sClient:
		return map[string]string{clientcerts.K3sService: fmt.Sprint(s.invocation)}, nil
	}
	return map[string]string{}, nil
}

func (s *server) connections() int {
	if s.kind == noClient || s.now.Before(s.connectsAt) {
		return 0
	}
	return 1
}

// renewClusterCA leaves the files as a complete renewal of the cluster's CA does.
func (s *server) renewClusterCA(next *pki.Authority) {
	store := s.renewal.Store
	s.must(store.Credentials.Trust(next.DER()))
	s.must(pki.KeepEndpointAuthority(s.tlsDir(), store.authorities.current()))
	s.must(next.Install(s.tlsDir()))
	s.must(store.authorities.load(s.tlsDir()))
	s.must(store.Credentials.Renew(func(request []byte) ([]byte, error) {
		return store.SignMemberRequest(s.id.Subject(), request)
	}))
	s.must(store.Credentials.TrustNewestOnly())
	s.connectsAt = s.now
}

func (s *server) step() {
	if s.renewal != nil && !s.isOld {
		s.survives(func() { s.renewal.step(s.t.Context(), s.now) })
	}
}

// peerOf is a server's connection to the other one.
type peerOf struct{ *server }

func (p peerOf) Exchange(_ context.Context, in *pb.EndpointCAProgress,
	_ ...grpc.CallOption) (out *pb.EndpointCAProgress, err error) {
	p.mayCrash()
	other := p.other
	switch {
	case other.renewal == nil:
		return nil, status.Error(codes.Unavailable, "down")
	case other.isOld:
		return nil, status.Error(codes.Unimplemented, "unknown service")
	}

	if !other.survives(func() { out, err = other.renewal.answer(in) }) || p.random.IntN(8) == 0 {
		return nil, status.Error(codes.Unavailable, "the response is lost")
	}
	return out, err
}

// crash is the panic with which a server's process ends.
type crash struct{}

// survives runs f, which may crash.
func (s *server) survives(f func()) (survived bool) {
	defer func() {
		if r := recover(); r == (crash{}) {
			s.renewal = nil
		} else if r != nil {
			panic(r)
		}
	}()
	if s.random.IntN(3) == 0 {
		s.writes = s.watchWrites()
		defer func() { s.writes = nil }()
	}

	f()
	s.mayCrash()
	return true
}

// writeLog observes the order in which the product writes its files.
type writeLog struct {
	fd     int
	dirs   map[uint32]string
	before map[string][]byte
}

func (s *server) watchWrites() *writeLog {
	log := &writeLog{fd: s.inotify, dirs: map[uint32]string{}, before: votertest.Files(s.t, s.cfg.DataDir)}
	for _, dir := range []string{s.tlsDir(), string(s.files)} {
		watch, err := unix.InotifyAddWatch(s.inotify, dir, unix.IN_MODIFY|unix.IN_MOVED_TO|unix.IN_DELETE)
		s.must(err)
		log.dirs[uint32(watch)] = filepath.Base(dir)
	}
	log.written() // earlier events
	return log
}

// written returns the files in the order of their first write, without temporary ones.
func (l *writeLog) written() (files []string) {
	events := make([]byte, 1<<16)
	n, _ := unix.Read(l.fd, events) // it fails if there are none
	for events = events[:max(n, 0)]; len(events) > 0; {
		end := unix.SizeofInotifyEvent + binary.NativeEndian.Uint32(events[12:])
		name := strings.TrimRight(string(events[unix.SizeofInotifyEvent:end]), "\x00")
		file := filepath.Join(l.dirs[binary.NativeEndian.Uint32(events)], name)
		if name != "" && name[0] != '.' && !slices.Contains(files, file) {
			files = append(files, file)
		}
		events = events[end:]
	}
	return files
}

// mayCrash ends a doomed process that has written files, and undoes all writes after a random one. It is called
// wherever the process communicates, so nobody has seen the effects of those.
func (s *server) mayCrash() {
	if s.writes == nil {
		return
	}
	files := s.writes.written()
	if len(files) == 0 {
		return
	}

	last := s.random.IntN(len(files))
	for _, file := range files[last+1:] {
		path := filepath.Join(s.cfg.DataDir, file)
		s.must(os.RemoveAll(path))
		if content, existed := s.writes.before[file]; existed {
			s.must(os.WriteFile(path, content, 0o600))
		}
	}
	s.crashes = append(s.crashes, files[last])
	panic(crash{})
}

// handshake returns the error of the server's client at an endpoint with this certificate.
func (s *server) handshake(cert tls.Certificate) error {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0) // net.Pipe would block an alert
	s.must(err)
	near, far := s.connOf(ends[0]), s.connOf(ends[1])
	defer near.Close()
	go func() {
		defer far.Close()
		_ = tls.Server(far, &tls.Config{Certificates: []tls.Certificate{cert}, SessionTicketsDisabled: true}).Handshake()
	}()
	return tls.Client(near, &tls.Config{RootCAs: s.roots, ServerName: "127.0.0.1"}).Handshake()
}

func (w *world) connOf(fd int) net.Conn {
	file := os.NewFile(uintptr(fd), "socket")
	defer file.Close()
	conn, err := net.FileConn(file)
	w.must(err)
	return conn
}

// connect returns the error of the server's client at the endpoint of to.
func (s *server) connect(to *server) error {
	cert, err := tls.LoadX509KeyPair(to.files.ServerCert(), to.files.ServerKey())
	if err != nil {
		return err
	}
	return s.handshake(cert)
}

// endpointOf returns a certificate for the endpoint, as the holder of the CA's key can issue it.
func (w *world) endpointOf(ca *pki.Authority) tls.Certificate {
	subject := pki.CertificateSubject{Name: "kineshim", Hosts: []string{"127.0.0.1"}}
	pair, err := ca.RenewPair(pki.Pair{}, subject, time.Hour, time.Now())
	w.must(err)
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	w.must(err)
	return cert
}
