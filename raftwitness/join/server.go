package join

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

const (
	// maxErrorBytes limits the text of a refusal.
	maxErrorBytes = 2000
	// lookupTimeout limits how long the founder looks up a joiner's names. The Raft port gives it two
	// seconds for the whole answer.
	lookupTimeout = time.Second
)

// Server is the founder's side of the protocol.
type Server struct {
	Store Store
	// Authority issues the joiners' certificates, which are valid for Lifetime.
	Authority *pki.Authority
	Lifetime  time.Duration
	// Secrets and Settings are what both data nodes share.
	Secrets  json.RawMessage
	Settings func() (string, error)
	// K3s, if set, returns Enrolment.K3s.
	K3s func() (json.RawMessage, error)
	// PostgresMajor is the major version of the founder's PostgreSQL, and Build describes it.
	PostgresMajor int
	Build         Build
	// VIPs are the cluster's virtual addresses, which no member may have as its own.
	VIPs []netip.Addr
	// Current returns the current server ID of a member, so that a joiner that was replaced since is
	// refused. It is nil while the cluster is being created.
	Current func(name string) (serverID string, ok bool)
	Log     *slog.Logger

	refusals refusals
	names    *Names // only set in tests; otherwise this machine's
}

// Serve answers one joiner and closes the connection, at the latest when ctx is done.
func (h *Server) Serve(ctx context.Context, c net.Conn) {
	defer c.Close()
	stop := context.AfterFunc(ctx, func() { c.Close() })
	defer stop()
	h.refusals.serve(c, h.Log, func(q Request, from string) (Answer, error) { return h.answer(ctx, q, from, time.Now()) })
}

// serve reads a request and writes its answer. It logs refusals.
func (r *refusals) serve(c net.Conn, log *slog.Logger, answer func(q Request, from string) (Answer, error)) {
	var q Request
	switch err := readFrame(c, &q); {
	case errors.Is(err, io.EOF):
		return // the joiner found a problem with its own address and closed the connection
	case err != nil:
		r.log(log, "malformed join request", c, "", err)
		return
	}
	a, err := answer(q, HostOf(c.RemoteAddr().String()))
	if err != nil {
		r.log(log, "join request refused", c, q.Host, err)
		why := err.Error()
		a = Answer{Error: why[:min(len(why), maxErrorBytes)]}
		if other, ok := errors.AsType[otherMajorError](err); ok {
			a.NeedsPostgres = other.founder
		}
	}
	if err := writeFrame(c, a); err != nil {
		r.log(log, "failed to send the response to a join request; the machine must retry", c, q.Host, err)
	}
}

// answer builds the response. The state that binds the joiner to its token is durable before it
// returns.
func (h *Server) answer(ctx context.Context, q Request, from string, now time.Time) (Answer, error) {
	key, err := keyOf(q.CSR)
	if err != nil {
		return Answer{}, err
	}
	if err := config.CheckName(q.Name); err != nil {
		return Answer{}, err
	}
	names := LocalNames()
	if h.names != nil {
		names = *h.names
	}
	if err := names.checkJoiner(ctx, q, from); err != nil {
		return Answer{}, err
	}
	var joiner Joiner
	f, err := h.Store.Change(func(f *Bootstrap) (bool, error) {
		var changed bool
		var err error
		joiner, changed, err = f.Admit(q, key, from, now)
		if err == nil {
			err = h.fits(q, joiner)
		}
		return changed && err == nil, err
	})
	if err != nil {
		return Answer{}, err
	}
	a := Answer{Founder: f.Founder.Name, Missing: f.Missing()}
	if q.Dry {
		a.Unreachable = dialBack(ctx, q, joiner.Raft)
	}
	if joiner.Role == record.Data { // it shows in advance what it would write, and which ports it needs
		a.Settings, err = h.Settings()
	}
	if err != nil || len(a.Missing) > 0 || q.Dry {
		return a, err
	}
	if h.Current == nil { // the cluster has not started yet, so its existence is not certain
		return a, nil
	}
	if id, ok := h.Current(joiner.Name); !ok || id != joiner.ServerID {
		return Answer{}, fmt.Errorf("%s has been replaced: join with the command from shimctl %s replace",
			joiner.Name, commandOf(joiner.Role))
	}
	a.Enrolment, err = h.enroll(f, joiner, q.CSR, now)
	if err == nil && joiner.Role == record.Data {
		a.Enrolment.Secrets = h.Secrets
		if h.K3s != nil {
			a.Enrolment.K3s, err = h.K3s()
		}
	}
	return a, err
}

// checkJoiner refuses a request with an address that isn't the joiner's own.
func (n Names) checkJoiner(ctx context.Context, q Request, from string) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, a := range []string{q.Raft, q.Peer, q.Postgres} {
		if a == "" {
			continue
		}
		if err := n.checkJoinerAddress(ctx, HostOf(a), from, ownAddresses()); err != nil {
			return err
		}
	}
	return nil
}

// checkNotVirtual refuses a member at a virtual address.
func checkNotVirtual(p member.Peer, vips []netip.Addr) error {
	for _, a := range []string{p.Raft, p.Peer, p.Postgres} {
		if ip, err := netip.ParseAddr(HostOf(a)); err == nil && slices.Contains(vips, ip.Unmap()) {
			return fmt.Errorf("%s is a virtual address, so it cannot be the address of %s: "+
				"give that machine another one, and set it with --advertise", ip, p.Name)
		}
	}
	return nil
}

// fits refuses a joiner whose address isn't its own, and a data node whose PostgreSQL couldn't
// follow this one.
func (h *Server) fits(q Request, joiner Joiner) error {
	if err := checkNotVirtual(joiner.Peer, h.VIPs); err != nil {
		return err
	}
	if joiner.Role != record.Data {
		return nil
	}

	// The word size comes first: installing another version wouldn't help.
	if err := checkWordSize(q.Bits, h.Build.Bits); err != nil {
		return err
	}
	if q.PostgresMajor != h.PostgresMajor {
		return otherMajorError{joiner: q.PostgresMajor, founder: h.PostgresMajor}
	}
	return checkLZ4(q.LZ4, h.Build.LZ4)
}

func (h *Server) enroll(f *Bootstrap, joiner Joiner, csr []byte, now time.Time) (*member.Enrolment, error) {
	id := f.Identity(joiner.Peer)
	if err := id.Validate(); err != nil {
		return nil, err
	}
	e, err := id.EnrolmentFor(csr, h.Authority, h.Lifetime, now)
	return &e, err
}

// keyOf is the hash of the public key in the joiner's certificate request, which proves that the
// joiner has the private one.
func keyOf(csr []byte) ([]byte, error) {
	r, err := pki.ParseRequest(csr)
	if err != nil {
		return nil, err
	}
	h := sha256.Sum256(r.RawSubjectPublicKeyInfo)
	return h[:], nil
}
