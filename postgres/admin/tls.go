package admin

import (
	"context"
	"errors"
	"fmt"

	"kineshim/postgres"
)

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
