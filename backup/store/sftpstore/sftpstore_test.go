package sftpstore

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/pem"
	"errors"
	"net"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"

	"kineshim/backup/store"
	"kineshim/backup/store/storetest"
)

const password = "correct horse "

var check = storetest.Check

func newKey(t *testing.T) (crypto.Signer, ssh.Signer) {
	_, key, err := ed25519.GenerateKey(nil)
	check(t, err)
	signer, err := ssh.NewSignerFromKey(key)
	check(t, err)
	return key, signer
}

type server struct {
	address, home string
	hostKeys      []ssh.PublicKey
	userKey       []byte
	logins        atomic.Int32
	readOnly      atomic.Bool
	latest        atomic.Pointer[net.Conn]
}

func startServer(t *testing.T, change ...func(*ssh.ServerConfig)) *server {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	private, user := newKey(t)
	block, err := ssh.MarshalPrivateKey(private, "")
	check(t, err)
	s := &server{address: listener.Addr().String(), home: t.TempDir(), userKey: pem.EncodeToMemory(block)}
	login := func(ok bool) (*ssh.Permissions, error) {
		if s.logins.Add(1); !ok {
			return nil, errors.New("denied")
		}
		return nil, nil
	}
	config := &ssh.ServerConfig{
		PasswordCallback: func(_ ssh.ConnMetadata, p []byte) (*ssh.Permissions, error) {
			return login(string(p) == password)
		},
		PublicKeyCallback: func(_ ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
			return login(ssh.FingerprintSHA256(key) == ssh.FingerprintSHA256(user.PublicKey()))
		},
	}
	_, first := newKey(t)
	p256, err := ecdsa.GenerateKey(elliptic.P256(), nil)
	check(t, err)
	second, err := ssh.NewSignerFromKey(p256)
	check(t, err)
	for _, key := range []ssh.Signer{first, second} {
		config.AddHostKey(key)
		s.hostKeys = append(s.hostKeys, key.PublicKey())
	}
	for _, change := range change {
		change(config)
	}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			s.latest.Store(&conn)
			go s.serve(conn, config)
		}
	}()
	return s
}

// serve ignores errors: the client reports them.
func (s *server) serve(conn net.Conn, config *ssh.ServerConfig) {
	defer conn.Close()
	_, channels, global, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return
	}
	go ssh.DiscardRequests(global)
	for c := range channels {
		channel, requests, err := c.Accept()
		if err != nil || (<-requests).Reply(true, nil) != nil {
			return
		}
		options := []sftp.ServerOption{sftp.WithServerWorkingDirectory(s.home)}
		if s.readOnly.Load() {
			options = append(options, sftp.ReadOnly())
		}
		if files, err := sftp.NewServer(channel, options...); err == nil {
			_ = files.Serve()
		}
	}
}

func (s *server) fingerprint(i int) string { return ssh.FingerprintSHA256(s.hostKeys[i]) }

func (s *server) open(t *testing.T, path, hostKey, credentials string) store.Store {
	opened, err := New(&url.URL{User: url.User("backup"), Host: s.address, Path: path}, hostKey, []byte(credentials))
	check(t, err)
	t.Cleanup(func() { opened.Close() })
	return opened
}

func TestStore_Contract(t *testing.T) {
	s := startServer(t)
	storetest.Run(t, func(t *testing.T, name string) store.Store {
		return s.open(t, s.home+"/"+name, s.fingerprint(0), string(s.userKey))
	})
}

func TestStore_PathInHomeAndPassword(t *testing.T) {
	s := startServer(t)
	opened := s.open(t, "/~/x/y", s.fingerprint(0), "\ufeff"+password+"\r\n")
	if _, err := opened.List(t.Context()); !errors.Is(err, store.ErrNoMarker) {
		t.Fatal(err)
	}
	storetest.Put(t, opened, store.Marker, "{}")
	_, err := os.Stat(s.home + "/x/y/" + store.Marker)
	check(t, err)
	_, err = s.open(t, "/~", s.fingerprint(0), "wrong").List(t.Context())
	storetest.WantError(t, err, "check the password")
}

func TestStore_HostKey(t *testing.T) {
	s := startServer(t)
	_, other := newKey(t)
	for _, hostKey := range []string{"", ssh.FingerprintSHA256(other.PublicKey())} {
		_, err := s.open(t, "/~", hostKey, password).List(t.Context())
		for _, want := range []string{s.fingerprint(0), "ssh-keygen -lf", "--host-key"} {
			storetest.WantError(t, err, want)
		}
	}
	if s.logins.Load() != 0 {
		t.Fatal("the password was sent to an unverified server")
	}
	line := string(ssh.MarshalAuthorizedKey(s.hostKeys[1]))
	for _, hostKey := range []string{
		s.fingerprint(1), "256 " + s.fingerprint(1) + " root@nas (ECDSA)", line, "# nas:22 SSH-2.0\n[nas]:2222 " + line,
	} {
		storetest.Put(t, s.open(t, "/~", hostKey, password), store.Marker, "{}")
	}
	for _, hostKey := range []string{s.fingerprint(0)[:20], "@revoked nas " + line} {
		_, err := parseHostKey(hostKey)
		storetest.WantError(t, err, "complete fingerprint")
	}
}

func TestStore_ExplainsOutdatedHostKey(t *testing.T) {
	key, err := rsa.GenerateKey(nil, 2048)
	check(t, err)
	signer, err := ssh.NewSignerFromKey(key)
	check(t, err)
	onlySHA1, err := ssh.NewSignerWithAlgorithms(signer.(ssh.AlgorithmSigner), []string{ssh.KeyAlgoRSA})
	check(t, err)
	s := startServer(t, func(config *ssh.ServerConfig) {
		*config = ssh.ServerConfig{PasswordCallback: config.PasswordCallback}
		config.AddHostKey(onlySHA1)
	})

	_, err = s.open(t, "/~", ssh.FingerprintSHA256(signer.PublicKey()), password).List(t.Context())
	storetest.WantError(t, err, "Ed25519 or ECDSA host key")
	if !store.IsPermanent(err) {
		t.Errorf("%v is not permanent", err)
	}
}

func TestStore_NamesTheFoldersBesideAWrongRoot(t *testing.T) {
	s := startServer(t)
	s.readOnly.Store(true)
	for _, folder := range []string{"photos", "archive", ".hidden"} {
		check(t, os.Mkdir(s.home+"/"+folder, 0o700))
	}

	for _, root := range []string{s.home + "/volume1/archive/cluster", "/~/volume1/archive"} {
		const want = `has the folders "archive", "photos".`
		opened := s.open(t, root, s.fingerprint(0), password)
		storetest.WantError(t, opened.Put(t.Context(), store.Marker, strings.NewReader("{}"), 2), want)
		_, err := opened.List(t.Context())
		storetest.WantError(t, err, want)
	}
}

type readerAtFunc func([]byte, int64) (int, error)

func (f readerAtFunc) ReadAt(p []byte, offset int64) (int, error) { return f(p, offset) }

func TestStore_Reconnects(t *testing.T) {
	s := startServer(t)
	opened := s.open(t, "/~", s.fingerprint(0), password)
	storetest.Put(t, opened, store.Marker, "{}")
	disconnect := readerAtFunc(func(p []byte, _ int64) (int, error) { return len(p), (*s.latest.Load()).Close() })
	storetest.WantError(t, opened.Put(t.Context(), "a/b", disconnect, 1), "was lost")
	storetest.WantList(t, opened, nil)
	if n := s.logins.Load(); n != 2 {
		t.Errorf("%d logins", n)
	}
}

func TestStore_SilentServer(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer listener.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		conn, err := listener.Accept()
		if cancel(); err == nil {
			<-t.Context().Done()
			conn.Close()
		}
	}()
	s := server{address: listener.Addr().String()}
	if _, err := s.open(t, "/~", "", password).List(ctx); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

func TestParseCredentials_Mistakes(t *testing.T) {
	private, signer := newKey(t)
	block, err := ssh.MarshalPrivateKeyWithPassphrase(private, "", []byte("x"))
	check(t, err)
	encrypted := string(pem.EncodeToMemory(block))
	for file, want := range map[string]string{
		strings.ReplaceAll(encrypted, "\n", "\r\n"): "passphrase", encrypted[:100]: "damaged",
		string(ssh.MarshalAuthorizedKey(signer.PublicKey())): "public key", "": "one line", "user\npassword": "one line",
	} {
		_, err := parseCredentials([]byte(file))
		storetest.WantError(t, err, want)
	}
}
