package certs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/internal/timers"
	pb "kineshim/proto"
)

// The cluster's certificate authority is renewed when an operator requests it, and whenever a data
// node is replaced, because the old node's disk has the authority's key. There are three steps.
// Each data node takes the next one by itself once all members have completed the previous one. So
// it doesn't matter which node is the primary, which one restarts, or which one is down for a week.
//
//  1. All members also trust the new authority, and the data nodes have its key.
//  2. The data nodes sign with the new authority, and every member gets a new certificate.
//  3. No member trusts the old authority any more. Connections that it verified are replaced;
//     see WatchTrust. EndpointRenewal then replaces the CA of the etcd endpoint.
//
// A member that was enrolled but has never connected isn't waited for: it may never come, and
// meanwhile, a thief could use the old authority. An enrollment made during a renewal is therefore
// signed by the new authority. One from before the renewal has to be repeated. The member reports
// that itself, and notJoined keeps operators from getting there.

const (
	// authorityPoll is the interval at which a renewal in progress is advanced.
	authorityPoll = time.Second
	// sendAuthorityTimeout limits one attempt to send the new authority to the other data node,
	// whose PostgreSQL may be cloning.
	sendAuthorityTimeout = renewTimeout + 2*time.Second
	// replacementRenewalTimeout is how long the replacement of a data node waits for the second
	// step, after which all members accept the new node at once. A slow SD card in the witness can
	// take seconds. shimctl waits for longer than this.
	replacementRenewalTimeout = 10 * time.Second
	// replacementRenewalRetry is the pause between attempts during that time.
	replacementRenewalRetry = 50 * time.Millisecond
)

// authorities are the certificate authorities of a data node.
type authorities struct {
	dir    string
	active atomic.Pointer[pki.Authority]
	// next replaces active in the second step; nil: no renewal is in its first step.
	next     atomic.Pointer[pki.Authority]
	changing sync.Mutex // held while the authorities change
	// advancing serializes advanceAuthority.
	advancing sync.Mutex
	// waiting is what the renewal is waiting for; nil or "": nothing.
	waiting atomic.Pointer[string]
}

func (a *authorities) current() *pki.Authority { return a.active.Load() }

// newest returns the authority that remains once a renewal in progress is complete.
func (a *authorities) newest() *pki.Authority {
	if next := a.next.Load(); next != nil {
		return next
	}
	return a.current()
}

func (a *authorities) load(dir string) error {
	a.dir = dir
	active, err := pki.LoadAuthority(dir)
	if err != nil {
		return err
	}
	if _, err := pki.EndpointAuthority(dir, active); err != nil {
		return err
	}
	next, err := pki.LoadNext(dir)
	if err != nil {
		return err
	}
	if next != nil && next.Equal(active) { // the process exited in the middle of the second step
		if err := next.Install(dir); err != nil {
			return err
		}
		next = nil
	}
	a.active.Store(active)
	a.next.Store(next)
	return nil
}

// takeAuthority takes the first step on this node.
func (r *Renewer) takeAuthority(ctx context.Context, next *pki.Authority) error {
	s, a := r.Store, &r.Store.authorities
	a.changing.Lock()
	defer a.changing.Unlock()
	have := a.next.Load()
	switch {
	case next.Equal(a.current()):
		return nil
	case !next.Supersedes(a.current()), have != nil && have.Supersedes(next):
		return errors.New("this node has a newer certificate authority")
	case !next.Equal(have):
		if err := errors.Join(next.SaveAsNext(a.dir), s.Credentials.Trust(next.DER())); err != nil {
			return err
		}
		a.next.Store(next)
		r.Log.Info("the cluster's certificate authority is being renewed")
	}
	return r.renewAll(ctx) // so that PostgreSQL trusts it too
}

// errOvertaken means that another authority has become the next one in the meantime.
var errOvertaken = errors.New("another renewal has started in the meantime")

// installAuthority takes the second step on this node, for an authority that all members trust.
func (r *Renewer) installAuthority(next *pki.Authority) error {
	a := &r.Store.authorities
	a.changing.Lock()
	defer a.changing.Unlock()
	if a.next.Load() != next { // the other members may not trust it yet
		return errOvertaken
	}
	if err := pki.KeepEndpointAuthority(a.dir, a.current()); err != nil {
		return err
	}
	if err := next.Install(a.dir); err != nil {
		return err
	}
	a.active.Store(next)
	a.next.Store(nil)
	return nil
}

// followers returns the members that a renewal waits for.
func (r *Renewer) followers() []record.Member {
	var all []record.Member
	for _, m := range r.Members.All() {
		if m.Name != r.Config.Name && !m.Lost && r.Voter.Joined(m.ServerID) {
			all = append(all, m)
		}
	}
	return all
}

// IsAlone reports whether the other data node is lost, or was enrolled and has never connected.
func (r *Renewer) IsAlone() bool {
	return !slices.ContainsFunc(r.followers(), func(m record.Member) bool { return m.Role == record.Data })
}

// notJoined returns the name of the other data node if it was enrolled and has never connected; ""
// otherwise.
func (r *Renewer) notJoined() string {
	other := r.Config.Other()
	if id, ok := r.Members.ServerID(other); ok && !r.Voter.Joined(id) {
		return other
	}
	return ""
}

// advanceAuthority advances a renewal as far as possible. It returns what the renewal is waiting
// for, or "" when it is complete.
func (r *Renewer) advanceAuthority(ctx context.Context) string {
	s := r.Store
	s.authorities.advancing.Lock()
	defer s.authorities.advancing.Unlock()
	if next := s.authorities.next.Load(); next != nil {
		// A member that is down must not keep the other data node uninformed, which may enroll
		// members.
		why := ""
		for _, m := range r.followers() {
			if err := r.sendAuthority(ctx, m, next); err != nil && why == "" {
				why = fmt.Sprintf("%s doesn't have the new authority yet: %v", m.Name, err)
			}
		}
		if why != "" {
			return why
		}
		if err := r.installAuthority(next); err != nil {
			return err.Error()
		}
	}
	if err := r.renewAll(ctx); err != nil {
		return err.Error()
	}
	if !s.Credentials.Renewing() {
		return ""
	}
	if name := r.Voter.Renewer().Behind(); name != "" {
		return name + " has no certificate from the new authority yet"
	}
	err := s.Credentials.TrustNewestOnly()
	if err == nil {
		r.Log.Info("renewed the cluster's certificate authority: certificates from the old one are refused")
		err = r.renewAll(ctx)
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// sendAuthority makes another member take the first step.
func (r *Renewer) sendAuthority(ctx context.Context, m record.Member, next *pki.Authority) error {
	if m.Role == record.Witness {
		return r.Voter.Renewer().TellAuthority(m.Name, next.DER())
	}
	b, err := next.Encode()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sendAuthorityTimeout)
	defer cancel()
	_, err = pb.NewAuthorityPeerClient(r.Peer).Take(ctx, &pb.TakeAuthorityRequest{Authority: b})
	return err
}

// AdvanceCARenewals completes renewals in the background, until ctx is canceled.
func (r *Renewer) AdvanceCARenewals(ctx context.Context) error {
	t := timers.NewTicker(authorityPoll)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		s, why := r.Store, r.Endpoint.Waiting()
		if s.authorities.next.Load() != nil || s.Credentials.Renewing() {
			why = r.advanceAuthority(ctx)
			if why != "" {
				why = "old keys are still valid, because " + why
			}
		}
		s.authorities.waiting.Store(&why)
	}
}

// beginAuthority creates a new authority, and takes the first step on this node.
func (r *Renewer) beginAuthority(ctx context.Context) error {
	next, err := r.Store.authorities.newest().Successor(r.ClusterID, time.Now())
	if err != nil {
		return err
	}
	return r.takeAuthority(ctx, next)
}

// RenewCAFor renews the authority because the named data node is being replaced. It advances the
// renewal as far as it can now; the rest follows in the background.
func (r *Renewer) RenewCAFor(name string) {
	ctx, cancel := context.WithTimeout(context.Background(), replacementRenewalTimeout)
	defer cancel()
	err := r.beginAuthority(ctx)
	for err == nil && r.Store.authorities.next.Load() != nil {
		why := r.advanceAuthority(ctx)
		select {
		case <-ctx.Done():
			err = errors.New(why)
		case <-time.After(replacementRenewalRetry):
		}
	}
	if err != nil {
		r.Log.Warn("the replaced data node still has the key of the certificate authority in use, until the "+
			"renewal completes", "node", name, "error", err)
	}
}
