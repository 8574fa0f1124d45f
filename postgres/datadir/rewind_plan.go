package datadir

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"

	"kineshim/internal/disk"
	"kineshim/internal/record"
	"kineshim/postgres/pgsession"
)

// rewindPlan is what pg_rewind reports that it will do.
type rewindPlan struct {
	// common is the checkpoint to which it rewinds; 0: it finds nothing to do.
	common record.LSN
	// copyBytes is what it fetches, of the peer's peerBytes. Both include all of the peer's WAL files.
	copyBytes, peerBytes int64
	// complete is true once it has compared the two directories, and begins to fetch.
	complete bool
}

var (
	commonCheckpoint = regexp.MustCompile(`last common checkpoint at ([0-9A-F]+/[0-9A-F]+) on timeline`)
	amountToCopy     = regexp.MustCompile(`need to copy (\d{1,12}) MB \(total source directory size is (\d{1,12}) MB\)`)
)

// read parses a line of pg_rewind's output.
func (p *rewindPlan) read(line string) {
	if m := commonCheckpoint.FindStringSubmatch(line); m != nil {
		p.common, _ = record.ParseLSN(m[1]) // 0, which is refused, if it can't be read
	}
	if m := amountToCopy.FindStringSubmatch(line); m != nil {
		p.copyBytes = mebibytes(m[1])
		p.peerBytes = mebibytes(m[2])
		p.complete = true
	}
}

func mebibytes(digits string) int64 {
	n, _ := strconv.ParseInt(digits, 10, 64) // the pattern limits its length
	return n << 20
}

// planRewind ends the dry run once it has read both lists of files, and all local WAL since the common
// checkpoint. The rest would only fetch everything, and discard it.
func (b *Builder) planRewind(ctx context.Context) (plan rewindPlan, _ error) {
	dryRun, end := context.WithCancel(ctx)
	defer end()

	err := b.pgRewind(dryRun, func(line string) {
		plan.read(line)
		if plan.complete {
			end()
		}
	}, "--dry-run")
	if plan.complete {
		return plan, ctx.Err()
	}
	return plan, err
}

// checkRewindsTo refuses a plan that would keep WAL which this server wrote by itself in a recovery
// that began after the checkpoint. If the server's own WAL had ended before the peer's history left
// it, pg_rewind mistakes that WAL for the peer's.
func (p rewindPlan) checkRewindsTo(checkpoint record.LSN) error {
	if p.common == 0 || p.common > checkpoint {
		return fmt.Errorf(
			"pg_rewind would keep WAL that only this server has (it rewinds to %s, not to %s): a clone is needed", p.common,
			checkpoint)
	}
	return nil
}

// prefersClone reports whether a clone transfers less than the plan, and can keep the old data, which
// is the only independent copy until the new one is verified.
func (b *Builder) prefersClone(ctx context.Context, plan rewindPlan) bool {
	walBytes, err := b.peerWALBytes(ctx)
	if err != nil {
		b.log.Warn("can't compare the rewind with a clone", "error", err)
		return false
	}
	cloneBytes := plan.peerBytes - walBytes
	if !plan.complete || plan.copyBytes <= cloneBytes {
		return false
	}

	usage, err := b.dir.Space(filepath.Dir(b.cfg.DataDir))
	usage.Free -= cloneBytes + cloneReserve
	usage.FreeInodes -= footprintOf(b.cfg.DataDir).files
	return err == nil && disk.Of(usage).Roomy
}

func (b *Builder) peerWALBytes(ctx context.Context) (bytes int64, _ error) {
	conn, err := b.connectPeer(ctx)
	if err != nil {
		return 0, err
	}
	defer pgsession.CloseSession(conn)

	_, err = pgsession.QueryJSON(ctx, conn, `SELECT to_json(sum(size))
		FROM pg_ls_dir('pg_wal', true, false) name, pg_stat_file('pg_wal/' || name, true)`, &bytes)
	return bytes, err
}
