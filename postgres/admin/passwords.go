package admin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// ChangePasswords sets the next passwords in the primary's database. The peer must already know
// them. It is safe to retry after any outcome.
func (ad *Admin) ChangePasswords(ctx context.Context) error {
	now := ad.dialer.LoadSecrets()
	if now.Next == nil {
		return nil
	}
	verifiers, err := now.Next.Verifiers()
	if err != nil {
		return fmt.Errorf("change the passwords: %w", err)
	}
	conn, err := ad.connectUnlogged(ctx)
	if err != nil {
		return fmt.Errorf("change the passwords: %w", err)
	}
	defer pgsession.CloseSession(conn)
	err = pgsession.Execute(ctx, conn,
		fmt.Sprintf(`BEGIN; ALTER ROLE %s PASSWORD '%s'; ALTER ROLE %s PASSWORD '%s'; COMMIT`,
			postgres.Superuser, verifiers[postgres.Superuser], postgres.ReplicationRole, verifiers[postgres.ReplicationRole]))
	if err != nil {
		return fmt.Errorf("change the passwords: %w", err)
	}
	ad.dialer.CompleteRotation(now) // unless another primary has sent others in the meantime
	return nil
}

// ConfirmPasswords completes a change on a primary whose database has the next passwords already,
// and reports whether the change is complete.
func (ad *Admin) ConfirmPasswords(ctx context.Context) (bool, error) {
	now := ad.dialer.LoadSecrets()
	if now.Next == nil {
		return true, nil
	}
	session, own, err := ad.dialer.TryPasswords(ctx, false, postgres.Superuser, "postgres", nil)
	if err != nil {
		return false, fmt.Errorf("check the passwords: %w", err)
	}
	pgsession.CloseSession(session)
	return own == now.Next && ad.dialer.CompleteRotation(now), nil
}

// PeerHasNextPasswords reports whether a change in progress has reached the peer's database.
func (ad *Admin) PeerHasNextPasswords(ctx context.Context) (bool, error) {
	session, atPeer, err := ad.dialer.TryPasswords(ctx, true, postgres.ReplicationRole, "postgres", nil)
	if err != nil {
		return false, fmt.Errorf("check the peer's passwords: %w", err)
	}
	pgsession.CloseSession(session)
	return atPeer.Next == nil, nil
}

// FollowPasswords completes a change on the standby: it discards the old passwords once both
// databases have the next ones, and returns an error before that. Each call also gives the
// walreceiver and PostgreSQL's tools the passwords that the peer accepts.
func (ad *Admin) FollowPasswords(ctx context.Context) error {
	now := ad.dialer.LoadSecrets()
	if now.Next == nil {
		return nil
	}
	session, atPeer, err := ad.dialer.TryPasswords(ctx, true, postgres.ReplicationRole, "postgres", nil)
	if err != nil {
		return fmt.Errorf("follow the password change: the peer: %w", err)
	}
	pgsession.CloseSession(session)
	if err := ad.refreshPassfiles(ctx); err != nil {
		return fmt.Errorf("follow the password change: %w", err)
	}
	if _, err := ad.process.Current(); err != nil {
		return fmt.Errorf("follow the password change: %w", err)
	}
	session, own, err := ad.dialer.TryPasswords(ctx, false, postgres.Superuser, "postgres", nil)
	if err != nil {
		return fmt.Errorf("follow the password change: %w", err)
	}
	pgsession.CloseSession(session)
	if atPeer != now.Next || own != now.Next {
		return errors.New("the new passwords have not reached both databases yet")
	}
	ad.dialer.CompleteRotation(now)
	return nil
}

// refreshPassfiles rewrites the passfiles that exist. Without an upstream the walreceiver has none.
func (ad *Admin) refreshPassfiles(ctx context.Context) error {
	release, err := ad.dir.Acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	for _, path := range []string{ad.dir.ToolPassfile(), ad.conf.UpstreamPassfile()} {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := ad.dir.WriteFile(path, ad.conf.RenderPassfile()); err != nil {
			return err
		}
	}
	return nil
}

// SetTLS applies new certificates to future connections. Open connections are unaffected. The
// server need not be running.
func (ad *Admin) SetTLS(ctx context.Context, t postgres.TLS) error {
	if ad.cfg.TLS == nil {
		return errors.New("renew PostgreSQL's certificates: it was started without any")
	}
	release, err := ad.dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("renew PostgreSQL's certificates: %w", err)
	}
	defer release()
	ad.dialer.UseTLS(t)
	if !ad.process.Running() {
		return nil // every method that may need them writes them first
	}
	if err := ad.conf.WriteTLS(); err != nil {
		return fmt.Errorf("renew PostgreSQL's certificates: %w", err)
	}
	return nil
}
