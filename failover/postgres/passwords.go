package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/jackc/pgx/v5/pgconn"
)

// Older versions rotate the passwords of the roles that connect over the network, and this file
// completes a rotation that one of them has begun. Until both databases have the new passwords, each
// node knows both, and every session tries the next ones if the present ones are wrong.

// wrongPassword is the SQLSTATE of a refused login.
const wrongPassword = "28P01"

// Secrets are the passwords as far as this server knows them.
func (s *Server) Secrets() Secrets { return *s.secrets.Load() }

// SetSecrets has the server try others from now on.
func (s *Server) SetSecrets(n Secrets) { s.secrets.Store(&n) }

// Has reports whether the superuser's password is the present or the next one.
func (s Secrets) Has(superuser string) bool {
	return s.Superuser == superuser || s.Next != nil && s.Next.Superuser == superuser
}

func (s Secrets) of(role string) string {
	if role == ReplicationRole {
		return s.Replication
	}
	return s.Superuser
}

// connectAs opens a session as Superuser or ReplicationRole, through the socket or at the peer.
func (s *Server) connectAs(ctx context.Context, peer bool, role, database string, params map[string]string) (*pgconn.PgConn, error) {
	conn, _, err := s.tryPasswords(ctx, peer, role, database, params)
	return conn, err
}

// tryPasswords also returns which passwords were accepted.
func (s *Server) tryPasswords(ctx context.Context, peer bool, role, database string, params map[string]string) (*pgconn.PgConn, *Secrets, error) {
	host, port, secure := s.cfg.SocketDir, s.cfg.Port, (*tls.Config)(nil)
	if peer {
		var err error
		if secure, err = s.clientConfig(); err != nil {
			return nil, nil, err
		}
		host, port = cmp.Or(s.peerAddress(ctx), s.cfg.Peer.Host), s.cfg.Peer.Port
	}
	accepted := s.secrets.Load()
	conn, err := connectTLS(ctx, secure, host, port, role, accepted.of(role), database, params)
	if accepted.Next != nil && SQLState(err) == wrongPassword {
		accepted = accepted.Next
		conn, err = connectTLS(ctx, secure, host, port, role, accepted.of(role), database, params)
	}
	if err == nil && peer {
		s.peerSecrets.Store(accepted)
	}
	return conn, accepted, err
}

// ChangePasswords has the primary's database take the next passwords, which the peer must know
// already. It may be called again whatever became of it.
func (s *Server) ChangePasswords(ctx context.Context) error {
	now := s.secrets.Load()
	if now.Next == nil {
		return nil
	}
	verifiers, err := now.Next.verifiers()
	if err != nil {
		return fmt.Errorf("change the passwords: %w", err)
	}
	conn, err := s.unlogged(ctx)
	if err != nil {
		return fmt.Errorf("change the passwords: %w", err)
	}
	defer CloseSession(conn)
	err = Execute(ctx, conn, fmt.Sprintf(`BEGIN; ALTER ROLE %s PASSWORD '%s'; ALTER ROLE %s PASSWORD '%s'; COMMIT`,
		Superuser, verifiers[Superuser], ReplicationRole, verifiers[ReplicationRole]))
	if err != nil {
		return fmt.Errorf("change the passwords: %w", err)
	}
	s.secrets.CompareAndSwap(now, now.Next) // unless another primary has sent others in the meantime
	return nil
}

// ConfirmPasswords completes a change on a primary whose database has the next passwords already,
// and reports whether the change is complete.
func (s *Server) ConfirmPasswords(ctx context.Context) (bool, error) {
	now := s.secrets.Load()
	if now.Next == nil {
		return true, nil
	}
	session, own, err := s.tryPasswords(ctx, false, Superuser, "postgres", nil)
	if err != nil {
		return false, fmt.Errorf("check the passwords: %w", err)
	}
	CloseSession(session)
	return own == now.Next && s.secrets.CompareAndSwap(now, now.Next), nil
}

// PeerHasNextPasswords reports whether a change in progress has reached the peer's database.
func (s *Server) PeerHasNextPasswords(ctx context.Context) (bool, error) {
	session, atPeer, err := s.tryPasswords(ctx, true, ReplicationRole, "postgres", nil)
	if err != nil {
		return false, fmt.Errorf("check the peer's passwords: %w", err)
	}
	CloseSession(session)
	return atPeer.Next == nil, nil
}

// FollowPasswords completes a change on the standby: it gives up the old passwords once both
// databases have the next ones, and returns an error before that. Each call also gives the
// walreceiver and PostgreSQL's tools the passwords that the peer accepts.
func (s *Server) FollowPasswords(ctx context.Context) error {
	now := s.secrets.Load()
	if now.Next == nil {
		return nil
	}
	session, atPeer, err := s.tryPasswords(ctx, true, ReplicationRole, "postgres", nil)
	if err != nil {
		return fmt.Errorf("follow the change of passwords: the peer: %w", err)
	}
	CloseSession(session)
	if err := s.refreshPassfiles(ctx); err != nil {
		return fmt.Errorf("follow the change of passwords: %w", err)
	}
	if _, err := s.current(); err != nil {
		return fmt.Errorf("follow the change of passwords: %w", err)
	}
	session, own, err := s.tryPasswords(ctx, false, Superuser, "postgres", nil)
	if err != nil {
		return fmt.Errorf("follow the change of passwords: %w", err)
	}
	CloseSession(session)
	if atPeer != now.Next || own != now.Next {
		return errors.New("the new passwords have not reached both databases yet")
	}
	s.secrets.CompareAndSwap(now, now.Next)
	return nil
}

// refreshPassfiles rewrites the passfiles that exist. Without an upstream the walreceiver has none.
func (s *Server) refreshPassfiles(ctx context.Context) error {
	release, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	for _, path := range []string{s.toolPassfile(), s.upstreamPassfile()} {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := s.writeConfig(path, s.renderPassfile()); err != nil {
			return err
		}
	}
	return nil
}

// peerPassword is ReplicationRole's at the peer, as far as is known.
func (s *Server) peerPassword() string {
	now := s.secrets.Load()
	if now.Next != nil && s.peerSecrets.Load() == now.Next {
		now = now.Next
	}
	return now.Replication
}
