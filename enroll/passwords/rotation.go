package passwords

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"kineshim/failover"
	"kineshim/internal/config"
	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	pb "kineshim/proto"
	"kineshim/raftwitness"
	"kineshim/status/members"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// PostgreSQL's passwords never change. They are useless without a replication certificate of a
// current member, or access to the local socket. But older versions rotate them after each renewal
// of the certificate authority, and a rotation that one of them has begun is completed here:
//
//  1. The primary sends the next passwords to the standby. Both nodes store them beside the old
//     ones, and try both from then on.
//  2. The primary changes them in its database, and forgets the old ones.
//  3. The change replicates to the standby, which then forgets the old ones too.
//
// A new primary continues from whatever step it knows.

// changePasswordsTimeout limits one attempt to advance a change. Each step may be repeated.
const changePasswordsTimeout = 10 * time.Second

// Rotation completes such a rotation on one node. It is safe for concurrent use.
type Rotation struct {
	Config   config.Node
	Members  *members.List
	Voter    *raftwitness.Node
	Agent    *failover.Agent
	Postgres *pgserver.Server
	Peer     grpc.ClientConnInterface // to the other data node
	// CALabel returns the current CA's name in postgres.Secrets; "" if it was never renewed.
	CALabel func() (string, error)
	Log     *slog.Logger

	// mu is held while passwords from the primary are accepted, and while they are stored.
	mu sync.Mutex
}

// Pending reports whether an older version has begun a rotation that isn't complete here.
func (r *Rotation) Pending() bool { return r.Postgres.Secrets().Next != nil }

// Finish advances such a rotation as far as possible. It returns what the rotation is
// waiting for, or "" if there is none any more.
func (r *Rotation) Finish(ctx context.Context) string {
	if !r.Pending() {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, changePasswordsTimeout)
	defer cancel()
	finish := r.Postgres.FollowPasswords
	if r.isPrimary() {
		finish = r.changePasswords
	}
	err := finish(ctx)
	if err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		err = Save(r.Config.DataDir, r.Postgres.Secrets())
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

func (r *Rotation) isPrimary() bool { return r.Agent.Gate.Closed() == "" }

// changePasswords takes the primary's steps.
func (r *Rotation) changePasswords(ctx context.Context) error {
	if done, err := r.Postgres.ConfirmPasswords(ctx); done || err != nil {
		return err
	}
	if r.Agent.MovesToOtherDatabase() { // the other database would keep the old passwords
		return errors.New("PostgreSQL's passwords change after its upgrade")
	}
	if err := r.sendPasswords(ctx, r.Postgres.Secrets()); err != nil {
		return err
	}
	if err := r.Postgres.ChangePasswords(ctx); err != nil {
		return err
	}
	r.Log.Info("changed PostgreSQL's passwords")
	return nil
}

// Relabel marks the unchanged passwords as belonging to the current CA, on both nodes. Otherwise a
// node with an older version would wait for a rotation, or begin one.
func (r *Rotation) Relabel(ctx context.Context) error {
	if !r.isPrimary() {
		return nil
	}
	before := r.Postgres.Secrets()
	label, err := r.CALabel()
	if err != nil || before.Next != nil || before.Authority == label {
		return err
	}
	s := before
	s.Authority = label
	ctx, cancel := context.WithTimeout(ctx, changePasswordsTimeout)
	defer cancel()
	if err := r.sendPasswords(ctx, s); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Postgres.Secrets() != before { // another primary has sent others in the meantime
		return nil
	}
	return r.keepSecrets(s)
}

// ForCopy returns the passwords for a copy of the primary's databases. While the copy exists,
// Accept refuses others.
func (r *Rotation) ForCopy(ctx context.Context) (postgres.Secrets, error) {
	r.mu.Lock()
	s := r.Postgres.Secrets()
	r.mu.Unlock()
	if s.Next == nil {
		return s, nil
	}
	// This node may have no database with which it could complete the rotation.
	changed, err := r.Postgres.PeerHasNextPasswords(ctx)
	if err == nil && !changed {
		err = errors.New("PostgreSQL's passwords are being changed: try again in a minute; " +
			"shimctl status says what the change is waiting for")
	}
	return *s.Next, err
}

// sendPasswords sends the passwords to the other data node, unless that was given up.
func (r *Rotation) sendPasswords(ctx context.Context, s postgres.Secrets) error {
	other, ok := r.Members.ServerID(r.Config.Other())
	if !ok {
		return nil
	}
	if !r.Voter.Joined(other) {
		return fmt.Errorf("%s has not joined yet: PostgreSQL's passwords change after that", r.Config.Other())
	}
	b, err := json.Marshal(s)
	if err == nil {
		_, err = pb.NewAuthorityPeerClient(r.Peer).TakePasswords(ctx, &pb.TakePasswordsRequest{Secrets: b})
	}
	if err != nil {
		return fmt.Errorf("%s doesn't have PostgreSQL's new passwords yet: %s",
			r.Config.Other(), status.Convert(err).Message())
	}
	return nil
}

// keepSecrets uses passwords only once they are on the disk. r.mu must be held.
func (r *Rotation) keepSecrets(s postgres.Secrets) error {
	err := Save(r.Config.DataDir, s)
	if err == nil {
		r.Postgres.SetSecrets(s)
	}
	return err
}

// Accept stores the primary's passwords on the standby.
func (r *Rotation) Accept(s postgres.Secrets) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch have := r.Postgres.Secrets(); {
	case r.isPrimary():
		return errors.New("this node is the primary")
	case s.Next != nil && r.Agent.MovesToOtherDatabase():
		return errors.New("its PostgreSQL is being upgraded")
	case have.Next != nil && !s.Has(have.Superuser):
		return errors.New("its PostgreSQL doesn't have the previous new ones yet")
	}
	return r.keepSecrets(s)
}
