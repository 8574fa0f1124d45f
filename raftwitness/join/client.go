package join

import (
	"context"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"time"

	"kineshim/internal/netio/mdns"
	"kineshim/internal/netio/mss"
	"kineshim/internal/netio/subnets"
	"kineshim/internal/pki"
	"kineshim/internal/timers"
	"kineshim/raftwitness/member"
)

const (
	// requestTimeout limits one request to the founder.
	requestTimeout = 10 * time.Second
	// retryInterval is how often a waiting joiner asks.
	retryInterval = time.Second
	// progressInterval is how often it prints what it is waiting for.
	progressInterval = 30 * time.Second
	// founderStart is how long a busy founder may take to start, or to restart after the last join.
	founderStart = 2 * requestTimeout
)

// ErrRefused wraps the founder's reason for a refusal. Retrying doesn't help.
var ErrRefused = errors.New("refused")

// Client is the joining machine's side of the protocol.
type Client struct {
	Token Token
	// Dir keeps the joiner's key across interruptions.
	Dir string
	// Request describes the joiner. Its secret and its certificate request are filled in here.
	Request Request
	// SetAddresses completes the request with what depends on the joiner's own address, at which the
	// founder reaches it. For a replacement, the request already has the addresses to use by default,
	// and the cluster's version of PostgreSQL.
	SetAddresses func(q *Request, local net.IP) error
	// FindPostgres returns the build of a major version on this machine, or an error if it can't
	// be used. A witness leaves it nil.
	FindPostgres func(major int) (Build, error)
	// Admitted, if set, is called once by Join, as soon as the shared settings are known. A founder
	// before 0.6.0 sends them only with the enrollment.
	Admitted func(Answer, Request)
	// Progress prints progress for the operator.
	Progress func(format string, args ...any)
}

// Check asks whether the founder would admit the joiner. It changes nothing on either side.
func (cl Client) Check(ctx context.Context) (Answer, Request, error) {
	key, err := cl.savedKey()
	if err == nil && key == nil {
		key, err = pki.NewKey()
	}
	if err != nil {
		return Answer{}, cl.Request, err
	}
	cl.Request.Dry = true
	a, q, err := cl.request(ctx, key)
	if err == nil && a.Waiting != "" {
		err = NotYet(a.Waiting)
	}
	return a, q, explainFiltered(err)
}

// Join asks until the joiner is enrolled, or ctx is done. It returns the complete enrollment with
// its settings. An interrupted call can simply be repeated.
func (cl Client) Join(ctx context.Context) (member.Enrolment, Answer, error) {
	var e member.Enrolment
	key, err := cl.key()
	if err != nil {
		return e, Answer{}, err
	}
	said, at := "", time.Time{}
	unknownSince := time.Now()
	for {
		a, q, err := cl.request(ctx, key)
		cl.Request.PostgresMajor, cl.Request.Build = q.PostgresMajor, q.Build // it is negotiated once

		settingsKnown := a.Settings != "" || a.Enrolment != nil
		if err == nil && settingsKnown && cl.Admitted != nil {
			cl.Admitted(a, q)
			cl.Admitted = nil
		}

		switch {
		case errors.Is(err, ErrRefused):
			return e, a, err
		case err == nil && a.Enrolment != nil:
			e = *a.Enrolment
			if e.Certificates, err = e.Certificates.WithKey(key); err == nil {
				err = errors.Join(e.Check(), cl.checkEnrollment(e))
			}
			return e, a, err
		case !errors.Is(err, errUnknownCluster):
			unknownSince = time.Now()
		case time.Since(unknownSince) > founderStart:
			err = fmt.Errorf("%w. If the cluster was re-created, use its new token", err)
		}
		if now := cl.waitReason(a, err); now != said || time.Since(at) > progressInterval {
			said, at = now, time.Now()
			cl.Progress("%s", now)
		}
		select {
		case <-ctx.Done():
			return e, a, fmt.Errorf("not joined yet: %s. Run the same command again to continue", cl.waitReason(a, err))
		case <-time.After(retryInterval):
		}
	}
}

// checkEnrollment returns an error if the enrollment isn't what the token is for. Otherwise a
// malicious founder could make this machine another member, or one of another cluster.
func (cl Client) checkEnrollment(e member.Enrolment) error {
	id := e.Identity
	if id.ClusterID != cl.Token.Cluster || id.Role != cl.Token.Role || id.Name != cl.Request.Name {
		return fmt.Errorf("%w: the first node's answer is for the %s %q of cluster %s, "+
			"but the request was for the %s %q of cluster %s",
			ErrRefused, id.Role, id.Name, id.ClusterID, cl.Token.Role, cl.Request.Name, cl.Token.Cluster)
	}
	switch got, err := e.Certificates.Authority(); {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrRefused, err)
	case got != cl.Token.Authority && cl.Token.Replaces == "":
		return fmt.Errorf("%w: the first server's certificates are not from the CA in the token", ErrRefused)
	}
	return nil
}

// waitReason describes what a joiner waits for.
func (cl Client) waitReason(a Answer, err error) string {
	err = explainFiltered(err)
	switch {
	case err != nil && cl.Token.Replaces != "":
		return fmt.Sprintf("the server that issued this token does not answer; retrying: %v. "+
			"If it is lost, get a new token on the other server, with %s",
			err, replaceCommand(cl.Token.Role, cl.Token.Replaces))
	case a.Waiting != "":
		return "waiting: " + a.Waiting
	case err != nil:
		return fmt.Sprintf("the first node does not answer; retrying: %v", err)
	case len(a.Missing) > 0:
		return fmt.Sprintf("%s knows this machine; waiting until the %s has joined too", a.Founder, Words(a.Missing[0]))
	}
	return "waiting for the first node"
}

// explainFiltered adds a remedy if a connection has failed as it does behind a firewall. By default,
// ufw drops packets, and firewalld rejects them with ICMP, which IPv6 reports as EACCES.
func explainFiltered(err error) error {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "dial" {
		return err
	}

	if op.Timeout() || errors.Is(op, syscall.EHOSTUNREACH) || errors.Is(op, syscall.EACCES) {
		return fmt.Errorf("%w. If that machine is up, open this port in its firewall: "+
			"see docs/start/requirements.md#firewalls", err)
	}
	return err
}

// request asks the founder once.
func (cl Client) request(ctx context.Context, key *ecdsa.PrivateKey) (Answer, Request, error) {
	if cl.Token.Replaces == "" {
		return cl.requestFirstJoin(ctx, key)
	}
	a, q, err := cl.send(ctx, key, func(*Request, net.IP) error { return nil })
	if err != nil || a.Expected == nil {
		return a, q, err
	}

	major := a.Expected.PostgresMajor
	if err := cl.offerPostgres(&cl.Request, major); err != nil {
		return a, q, fmt.Errorf("%w: the cluster has PostgreSQL %d, which this machine needs too: %w",
			ErrRefused, major, err)
	}

	// Before connecting, because the server doesn't wait for a name server that is down.
	keepsAddress := a.Expected.Fixed || isLocal(HostOf(a.Expected.At.Raft))

	return cl.send(ctx, key, func(q *Request, local net.IP) error {
		at := a.Expected.At
		if !keepsAddress {
			at = at.OnHost(local.String())
		}
		q.Raft, q.Peer, q.Postgres = at.Raft, at.Peer, at.Postgres
		return cl.SetAddresses(q, local)
	})
}

// requestFirstJoin asks again with the founder's version of PostgreSQL, if that is another one.
func (cl Client) requestFirstJoin(ctx context.Context, key *ecdsa.PrivateKey) (Answer, Request, error) {
	a, q, err := cl.send(ctx, key, cl.SetAddresses)
	if err == nil || a.NeedsPostgres == 0 || cl.FindPostgres == nil {
		return a, q, err
	}

	if missing := cl.offerPostgres(&cl.Request, a.NeedsPostgres); missing != nil {
		return a, q, fmt.Errorf("%w. %w", err, missing)
	}
	return cl.send(ctx, key, cl.SetAddresses)
}

// IssuerIsElsewhere reports whether the server that issued the token authenticates at an address that
// this machine doesn't have. It doesn't use the token's secret.
func (cl Client) IssuerIsElsewhere(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	c, err := cl.dial(ctx)
	for err != nil && !errors.Is(err, ErrRefused) && timers.Sleep(ctx, retryInterval) { // the link may be new
		c, err = cl.dial(ctx)
	}
	if err != nil {
		return false
	}
	defer c.Close()

	local, err := subnets.Local()
	remote := c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
	isOwn := slices.ContainsFunc(local, func(s subnets.Subnet) bool { return s.Prefix.Addr() == remote })
	return err == nil && !isOwn && !remote.IsLoopback()
}

// isLocal reports whether the host is an address or a name of this machine.
func isLocal(host string) bool { return CanListen(net.JoinHostPort(host, "0")) == nil }

// send sends one request, after complete has added what depends on the connection.
func (cl Client) send(ctx context.Context, key *ecdsa.PrivateKey,
	complete func(*Request, net.IP) error) (Answer, Request, error) {
	q := cl.Request
	q.Secret, q.SupportsRemoteWitness = cl.Token.Secret[:], true
	var a Answer
	var err error
	if q.CSR, err = pki.Request(key); err != nil {
		return a, q, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, err := cl.dial(ctx)
	if err != nil {
		return a, q, err
	}
	defer c.Close()
	if d, ok := ctx.Deadline(); ok {
		c.SetDeadline(d)
	}
	if err := complete(&q, lastingSource(c)); err != nil {
		return a, q, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if err := writeFrame(c, q); err != nil {
		return a, q, err
	}
	if err := readFrame(c, &a); err != nil {
		return a, q, fmt.Errorf("read the response: %w", err)
	}
	if a.Error != "" {
		return a, q, fmt.Errorf("%w: %s", ErrRefused, a.Error)
	}
	return a, q, nil
}

// dial connects to the first address of the founder that answers.
func (cl Client) dial(ctx context.Context) (*tls.Conn, error) {
	dialer := net.Dialer{Control: func(network, address string, raw syscall.RawConn) error {
		return errors.Join(preferStableAddress(network, address, raw), mss.Limit(network, address, raw))
	}}

	var errs []error
	for _, address := range cl.Token.Addresses {
		raw, err := dialer.DialContext(ctx, "tcp", address)
		if err != nil {
			errs = append(errs, mdns.Explain(err))
			continue
		}
		c := tls.Client(raw, cl.Token.tls())
		if err := c.HandshakeContext(ctx); err != nil {
			raw.Close()
			errs = append(errs, fmt.Errorf("%s: %w", address, cl.Token.explainHandshake(err)))
			continue
		}
		return c, nil
	}
	return nil, errors.Join(errs...)
}

// explainHandshake says what a failed TLS handshake means for the joiner.
func (t Token) explainHandshake(err error) error {
	const noApplicationProtocol = tls.AlertError(120)
	const noJoins = "the program that listens there accepts no joins, which is normal while kineshim starts"

	op, ok := errors.AsType[*net.OpError](err)
	lacksProtocol := ok && op.Err.Error() == noApplicationProtocol.Error() // a received alert has no exported type

	switch {
	case lacksProtocol && t.Replaces != "":
		return errors.New(noJoins)
	case lacksProtocol:
		return fmt.Errorf("%s. If the cluster is already complete, get a new token on a server, with %s",
			noJoins, replaceCommand(t.Role, "NAME"))
	case errors.Is(err, ErrRefused), t.Replaces != "":
		return err
	}
	return fmt.Errorf("%w %s yet (%w)", errUnknownCluster, t.Cluster, err)
}

// tls accepts only the founder, by the fingerprint in the token.
func (t Token) tls() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: pki.ServerName(t.Cluster), NextProtos: []string{t.protocol()},
		InsecureSkipVerify: true, // VerifyConnection checks the CA that the token pins instead
		VerifyConnection:   t.verify,
	}
}

// errUnknownCluster: the handshake has failed, as it also does while the founder starts.
var errUnknownCluster = errors.New("the program that listens there does not know cluster")

// errWrongCluster: another machine answers at the founder's address.
var errWrongCluster = fmt.Errorf("%w: the program that answers there does not belong to the cluster of this token",
	ErrRefused)

func (t Token) protocol() string {
	if t.Replaces != "" {
		return ReplaceProtocol
	}
	return Protocol
}

func (t Token) verify(s tls.ConnectionState) error {
	if t.Replaces != "" {
		if len(s.PeerCertificates) == 0 || sha256.Sum256(s.PeerCertificates[0].Raw) != t.Authority {
			return fmt.Errorf("%w: another server than the one that issued this token answers there. "+
				"Get a new token, with %s", ErrRefused, replaceCommand(t.Role, t.Replaces))
		}
		return nil
	}
	if len(s.PeerCertificates) != 2 || s.NegotiatedProtocol != Protocol {
		return errWrongCluster
	}
	leaf, ca := s.PeerCertificates[0], s.PeerCertificates[1]
	if sha256.Sum256(ca.Raw) != t.Authority {
		return errWrongCluster
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	at := time.Now()
	if at.Before(leaf.NotBefore) { // a machine without a clock
		at = leaf.NotBefore
	}
	if _, err := leaf.Verify(x509.VerifyOptions{
		Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, CurrentTime: at,
	}); err != nil {
		return fmt.Errorf("the first server's certificate: %w", err)
	}
	if id, err := pki.IDOf(leaf); err != nil || id.Cluster != t.Cluster || id.Role != pki.Data {
		return errWrongCluster
	}
	return nil
}
