package certs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/timers"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// slowestEndpointPoll applies while a renewal waits for an operator, which can take weeks.
	slowestEndpointPoll = 10 * time.Second
	// exchangeTimeout allows for the other node's writes on a slow disk.
	exchangeTimeout = 5 * time.Second
)

// EndpointRenewal replaces the CA of the etcd endpoint after the cluster's CA has been renewed. Each data
// node takes these steps by itself; internal/pki/DESIGN.md has the reasons.
//
//  1. When the other node is ready for the same CA, it adds that to its clients' CA file.
//  2. When the clients of both nodes have loaded their files, it signs with the new CA.
//  3. When both nodes sign with it, it removes the old one from the file, which clients load once more.
type EndpointRenewal struct {
	Store   *Store
	Clients EndpointClients
	// Other is the other data node's name, and Peer its service.
	Other string
	Peer  pb.EndpointCAPeerClient
	// Alone reports that the other data node is lost, or that its replacement has never connected.
	Alone func() bool
	Log   *slog.Logger

	// mu serializes the steps with the observation of the clients. It guards Clients and completeFor.
	mu sync.Mutex
	// completeFor is the cluster's CA for which the endpoint was last seen to sign with the right CA.
	completeFor *pki.Authority
	// changed is when this process last changed a file, in Unix nanoseconds.
	changed   atomic.Int64
	condition atomic.Pointer[health.Condition]
	waiting   atomic.Pointer[string]
}

// Run advances renewals until ctx is canceled.
func (e *EndpointRenewal) Run(ctx context.Context) error {
	e.start(time.Now())
	for {
		now, pause := time.Now(), authorityPoll
		if !e.step(ctx, now) {
			e.changed.Store(now.UnixNano())
		} else {
			idle := now.Sub(time.Unix(0, e.changed.Load()))
			pause = min(max(idle/10, authorityPoll), slowestEndpointPoll)
		}
		if !timers.Sleep(ctx, pause) {
			return nil
		}
	}
}

// start prepares for a renewal that an earlier process has left unfinished.
func (e *EndpointRenewal) start(now time.Time) {
	e.changed.Store(now.UnixNano())

	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.isComplete() {
		e.Clients.reconnectBy = now.Add(longestReconnect)
	}
}

// step advances a renewal as far as possible, and reports whether one is in progress.
func (e *EndpointRenewal) step(ctx context.Context, now time.Time) (inProgress bool) {
	e.mu.Lock()
	complete := e.isComplete()
	e.mu.Unlock()
	if complete {
		e.condition.Store(new(health.Pass(healthcode.RestartNeeded, e.Clients.Node)))
		e.waiting.Store(nil)
		return false
	}

	// The clients are also observed while the other node is down.
	peer, exchangeErr := e.exchange(ctx)
	own, err := e.advanceAndObserve(ctx, peer, now)

	why := e.obstacle(own, peer)
	if err := errors.Join(exchangeErr, err); err != nil {
		why = err.Error()
	}
	e.waiting.Store(&why)
	return true
}

// isComplete is cheap once it has been true. The caller holds mu.
func (e *EndpointRenewal) isComplete() bool {
	a := &e.Store.authorities
	if current := a.current(); current != e.completeFor {
		cas, err := pki.LoadClientAuthorities(a.dir)
		if err != nil || !cas.Endpoint.Equal(cas.Clients) {
			return false
		}
		e.completeFor = current
	}
	if !e.Store.IssuesClientCertificates() {
		return true
	}
	trust, err := e.Clients.Dir.Trust()
	return err == nil && trust.Settled()
}

// exchange returns the other node's progress. That node takes its steps before it answers, so both start to
// sign within one round trip.
func (e *EndpointRenewal) exchange(ctx context.Context) (*pb.EndpointCAProgress, error) {
	own, err := e.answer(nil)
	if err != nil || own.GetNext() == nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	peer, err := e.Peer.Exchange(ctx, own)
	switch {
	case err == nil:
		return peer, nil
	case status.Code(err) == codes.Unimplemented:
		return nil, fmt.Errorf("the version of %s can't renew the etcd endpoint's CA: upgrade it", e.Other)
	case e.Alone(): // a replacement may take weeks, and the thief has the old CA meanwhile
		return &pb.EndpointCAProgress{Next: own.GetNext(), Trusted: true, Signs: true}, nil
	}
	return nil, fmt.Errorf("the etcd endpoint's CA waits for %s: %s", e.Other, status.Convert(err).Message())
}

// answer takes the steps that the other node's progress allows, and returns this node's.
func (e *EndpointRenewal) answer(peer *pb.EndpointCAProgress) (*pb.EndpointCAProgress, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.advance(peer)
}

func (e *EndpointRenewal) advanceAndObserve(ctx context.Context, peer *pb.EndpointCAProgress,
	now time.Time) (*pb.EndpointCAProgress, error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	// After an error, the CA file may be outdated, and a restart would prove nothing.
	own, err := e.advance(peer)
	if err != nil {
		cause := observed.CheckError{Err: err.Error()}
		e.condition.Store(new(health.Unsure(healthcode.RestartNeeded, e.Clients.Node, cause)))
		return nil, err
	}
	return own, e.observeClients(ctx, now)
}

// advance takes the steps that are due. peer is nil if the other node's progress is unknown. The caller holds mu.
func (e *EndpointRenewal) advance(peer *pb.EndpointCAProgress) (*pb.EndpointCAProgress, error) {
	s, a := e.Store, &e.Store.authorities
	a.changing.Lock()
	defer a.changing.Unlock()

	if err := s.renewClients(time.Now(), e.Log); err != nil { // an interrupted step may have left files to write
		return nil, err
	}
	cas, err := pki.LoadClientAuthorities(a.dir)
	if err != nil {
		return nil, err
	}
	if cas.Next != nil || cas.RenewalInProgress { // until then, a thief could pose as the other node
		return &pb.EndpointCAProgress{}, nil
	}
	trust, err := e.trust(cas)
	if err != nil {
		return nil, err
	}

	next, fingerprint := string(cas.Clients.PEM()), cas.Clients.Fingerprint()
	isListed := slices.Contains(trust.CAs, next)
	own := &pb.EndpointCAProgress{Next: fingerprint[:], Signs: cas.Endpoint.Equal(cas.Clients)}
	own.Trusted = own.Signs || (isListed && trust.Loaded)
	if !bytes.Equal(peer.GetNext(), own.Next) {
		return own, nil
	}

	if !isListed {
		return own, e.setTrusted(append(trust.CAs, next), "added the etcd endpoint's next CA to the clients' CA file")
	}
	if !own.Signs && own.Trusted && peer.GetTrusted() {
		if err := e.signWith(cas.Clients); err != nil {
			return nil, err
		}
		own.Signs = true
	}
	if own.Signs && peer.GetSigns() && len(trust.CAs) > 1 {
		return own, e.setTrusted([]string{next}, "removed the etcd endpoint's old CA from the clients' CA file")
	}
	return own, nil
}

// trust returns the state of the clients' CA file. A node that has no such file is ready for any CA. It
// still changes its signer, because it may issue certificates later, and passes it on to new servers.
func (e *EndpointRenewal) trust(cas pki.ClientAuthorities) (clientcerts.Trust, error) {
	if !e.Store.IssuesClientCertificates() {
		return clientcerts.Trust{CAs: []string{string(cas.Clients.PEM())}, Loaded: true}, nil
	}
	trust, err := e.Clients.Dir.Trust()
	if trust.Settled() {
		trust.CAs = []string{string(cas.Endpoint.PEM())}
	}
	return trust, err
}

func (e *EndpointRenewal) setTrusted(cas []string, message string) error {
	if err := e.saveTrust(clientcerts.Trust{CAs: cas}); err != nil {
		return err
	}
	e.Clients.quietSince = time.Time{}
	e.Log.Info(message, "file", e.Clients.Dir.CA())
	return e.Store.renewClients(time.Now(), e.Log)
}

func (e *EndpointRenewal) saveTrust(t clientcerts.Trust) error {
	e.Store.renewing.Lock()
	defer e.Store.renewing.Unlock()
	if err := e.Clients.Dir.SaveTrust(t); err != nil {
		return fmt.Errorf("store the progress of the etcd endpoint's CA: %w", err)
	}
	e.changed.Store(time.Now().UnixNano())
	return nil
}

func (e *EndpointRenewal) signWith(next *pki.Authority) error {
	if err := next.SaveAsEndpoint(e.Store.authorities.dir); err != nil {
		return err
	}
	e.changed.Store(time.Now().UnixNano())
	e.Log.Info("the etcd endpoint now uses its new CA")
	return e.Store.renewClients(time.Now(), e.Log)
}

// obstacle returns what the renewal waits for on the other node. This node's own clients are in Condition.
func (e *EndpointRenewal) obstacle(own, peer *pb.EndpointCAProgress) string {
	if own.GetTrusted() && peer != nil && !peer.GetTrusted() {
		return "the etcd clients of " + e.Other + " haven't loaded the endpoint's new CA yet"
	}
	return ""
}

// Waiting returns what a renewal waits for, apart from a restart on this node; "" if nothing.
func (e *EndpointRenewal) Waiting() string {
	if why := e.waiting.Load(); why != nil {
		return *why
	}
	return ""
}

// Condition returns the clients' part of the check RestartNeeded. It doesn't block.
func (e *EndpointRenewal) Condition() health.Condition {
	if c := e.condition.Load(); c != nil {
		return *c
	}
	return health.Unsure(healthcode.RestartNeeded, e.Clients.Node, nil)
}
