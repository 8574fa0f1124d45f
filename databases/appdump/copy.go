package appdump

import (
	"context"
	"errors"
	"fmt"
	"io"

	"kineshim/postgres"
	pb "kineshim/proto"
)

// RestoreCopy is Restore into the new database r.Copy, for the same user. It opens no session in the
// original. It calls loaded before the copy gets its name, and discards the copy if that fails.
func (d Databases) RestoreCopy(
	ctx context.Context, r *pb.RestoreDatabaseRequest, dump io.Reader, loaded func() error,
) (skipped []string, err error) {
	if d.Upgrading != nil && d.Upgrading() { // the other server wouldn't get the copy
		return nil, errors.New("finish or cancel the PostgreSQL upgrade first")
	}
	done := d.ReportLoad()
	defer done()

	d.CheckSpace = d.CheckSpareSpace // the original must stay writable
	ctx, finish := d.watchSpace(ctx)
	defer finish(&err)
	a, dump, err := d.prepareRestore(ctx, r.GetName(), dump)
	if err != nil {
		return nil, err
	}

	target := a
	target.Database = r.GetCopy()
	err = d.Postgres.AddDatabase(ctx, target, r.GetSettings(), func(conninfo string) (err error) {
		if skipped, err = d.load(ctx, conninfo, a, dump, true); err != nil {
			return err
		}
		if err := d.analyze(ctx, conninfo, a.User); err != nil {
			return err
		}
		if !d.IsPrimary() {
			return fmt.Errorf("%w: run this again on the new primary", postgres.ErrNotPrimary)
		}
		return loaded()
	})
	return skipped, err
}
