// Package sftpstore keeps backups in a directory on an SFTP server.
package sftpstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"

	"kineshim/backup/store"
	"kineshim/backup/store/filestore"
	"kineshim/internal/netio/mdns"
)

// cancelGrace is how long a canceled call may continue. After that the connection is considered
// dead and closed, which is the only way to interrupt a request.
const cancelGrace = 5 * time.Second

// New returns the store at sftp://USER@HOST[:PORT]/PATH, without connecting. A path that starts
// with /~/ is relative to the user's home directory.
func New(u *url.URL, hostKey string, credentials []byte) (store.Tree, error) {
	if u.Path == "" {
		return nil, errors.New("the destination has no path: add /PATH, or /~/PATH for one in the home directory")
	}
	root := u.Path
	if root == "/~" || strings.HasPrefix(root, "/~/") {
		root = "." + root[len("/~"):]
	}
	b := &backend{
		address: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "22")), user: u.User.Username(),
		root: path.Clean(root), algorithms: hostKeyAlgorithms, lock: make(chan struct{}, 1),
	}
	var err error
	if b.auth, err = parseCredentials(credentials); err != nil {
		return nil, err
	}
	if b.fingerprints, err = parseHostKey(hostKey); err != nil {
		return nil, err
	}
	b.open, b.close = context.WithCancel(context.Background())
	return filestore.New(b, b.root), nil
}

// backend shares one connection among all calls, because providers limit their number.
type backend struct {
	address, user string
	root          string
	auth          []ssh.AuthMethod
	fingerprints  []string
	open          context.Context
	close         context.CancelFunc

	// lock guards the rest. It is a channel, so that waiting for it can be canceled.
	lock       chan struct{}
	current    *connection
	algorithms []string
}

type connection struct {
	client *sftp.Client
	// alive is done when the connection is lost or closed.
	alive context.Context
	close context.CancelFunc
}

func (b *backend) Close() error {
	b.close()
	return nil
}

func (b *backend) Use(ctx context.Context, f func(filestore.FS) error) error {
	c, err := b.connection(ctx)
	if err != nil {
		return fmt.Errorf("connect to %s: %w", b.address, err)
	}
	done := make(chan struct{})
	defer close(done)
	defer context.AfterFunc(ctx, func() {
		select {
		case <-done:
		case <-time.After(cancelGrace):
			c.close()
		}
	})()
	err = f(remote{c.client})
	var status *sftp.StatusError
	switch {
	case errors.Is(err, sftp.ErrSSHFxConnectionLost), errors.Is(err, io.EOF), errors.As(err, new(*net.OpError)):
		c.close()
		return fmt.Errorf("the connection to %s was lost: %w", b.address, err)
	case mayLackRoot(err) && remote{c.client}.lacks(b.root):
		return fmt.Errorf("%w. %s Name a directory that user %s can write to. A NAS may show only its shares, "+
			"so that /volume1/SHARE is /SHARE; /~/ stands for the home directory",
			err, remote{c.client}.describeNearest(b.root), b.user)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: user %s must be able to read and write the directory; its path is absolute, "+
			"unless it starts with /~/", err, b.user)
	case errors.As(err, &status) && status.FxCode() == sftp.ErrSSHFxFailure:
		return fmt.Errorf("%w: the server's disk may be full or read-only", store.Permanent(err))
	}
	return err
}

// mayLackRoot reports whether an error is one that a wrong path causes, in a setup or in a restore.
func mayLackRoot(err error) bool {
	pathErr, ok := errors.AsType[*fs.PathError](err)
	return (ok && pathErr.Op == "mkdir") || errors.Is(err, store.ErrNoMarker)
}

func (b *backend) connection(ctx context.Context) (*connection, error) {
	select {
	case b.lock <- struct{}{}:
		defer func() { <-b.lock }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if b.open.Err() != nil {
		return nil, net.ErrClosed
	}
	if b.current != nil && b.current.alive.Err() == nil {
		return b.current, nil
	}
	// A server presents one of its keys per connection, and a fingerprint doesn't reveal the key's
	// type. So this asks for one type after the other. Credentials are only sent after a match.
	var rejected []ssh.PublicKey
	for algorithms := b.algorithms; ; {
		c, key, err := b.dial(ctx, algorithms)
		switch {
		case err == nil:
			b.current, b.algorithms = c, algorithms
			return c, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case key != nil:
			rejected = append(rejected, key)
			rest := withoutKey(algorithms, key)
			if len(b.fingerprints) > 0 && len(rest) > 0 && len(rest) < len(algorithms) {
				algorithms = rest
				continue
			}
		case !errors.As(err, new(*ssh.AlgorithmNegotiationError)):
			return nil, err
		case len(rejected) == 0:
			return nil, fmt.Errorf("the server offers only outdated algorithms, such as ssh-rsa with SHA-1: update it, "+
				"give it an Ed25519 or ECDSA host key, or mount its share and back up to that (%w)", store.Permanent(err))
		}
		return nil, hostKeyError(len(b.fingerprints) > 0, rejected)
	}
}

// dial returns the server's key if that is the reason for the error.
func (b *backend) dial(ctx context.Context, algorithms []string) (_ *connection, rejected ssh.PublicKey, err error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", b.address)
	if err != nil {
		return nil, nil, mdns.Explain(err)
	}
	c := new(connection)
	c.alive, c.close = context.WithCancel(b.open)
	context.AfterFunc(c.alive, func() { socket.Close() })
	defer context.AfterFunc(ctx, c.close)()
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	conn, channels, requests, err := ssh.NewClientConn(socket, b.address, &ssh.ClientConfig{
		User: b.user, Auth: b.auth, HostKeyAlgorithms: algorithms,
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			if !slices.Contains(b.fingerprints, ssh.FingerprintSHA256(key)) {
				return unknownKey{key}
			}
			return nil
		},
	})
	if unknown, ok := errors.AsType[unknownKey](err); ok {
		return nil, unknown.key, err
	}
	if err != nil {
		if strings.Contains(err.Error(), "unable to authenticate") {
			err = fmt.Errorf("the server rejects user %s: check the password, or add the public key to "+
				"that user's authorized_keys (%w)", b.user, store.Permanent(err))
		}
		return nil, nil, err
	}
	// Concurrent writes can leave holes after an error, but only in a temporary file.
	c.client, err = sftp.NewClient(ssh.NewClient(conn, channels, requests), sftp.UseConcurrentWrites(true))
	if err != nil {
		return nil, nil, fmt.Errorf("start SFTP (is it enabled on the server?): %w", err)
	}
	go func() {
		_ = c.client.Wait() // Calls report the error.
		c.close()
	}()
	return c, nil, nil
}

type unknownKey struct{ key ssh.PublicKey }

func (unknownKey) Error() string { return "unknown host key" }
