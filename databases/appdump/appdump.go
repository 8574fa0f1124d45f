// Package appdump dumps and restores the applications' databases, in pg_dump's custom format.
package appdump

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"kineshim/databases/applications"
	"kineshim/internal/config"
	"kineshim/postgres"
	"kineshim/postgres/admin"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/scrub"
)

const (
	// applicationName, with a random suffix, identifies a dump's session in pg_stat_activity.
	applicationName = "kineshim_dump"
	// lockWait limits a dump's wait for a table. Meanwhile it holds locks on others, which would
	// block the rest of an application's schema migration.
	lockWait = "5s"
	// deadlockWait makes the dump the victim of a deadlock that its own request completes. The
	// application may have waited for almost its whole deadlock_timeout by then.
	deadlockWait = "1ms"
	// watchTimeout limits one search for sessions that wait for the dump.
	watchTimeout = time.Minute
)

// Databases are the configured databases of a data node. It is safe for concurrent use.
type Databases struct {
	Postgres *pgserver.Server
	// IsPrimary reports whether this node serves as the primary.
	IsPrimary func() bool
	// Upgrading reports whether the other node is copying all databases for a major upgrade. It may be nil.
	Upgrading    func() bool
	Applications func() []config.Application
	// Disconnect closes the applications' connections to these PostgreSQL processes.
	Disconnect func(pids []int)
	// CheckSpace returns an error while a disk is too full for applications' writes, and
	// CheckSpareSpace already when it nearly is.
	CheckSpace, CheckSpareSpace func() error
	// ReportLoad is called when a restore or an import begins.
	ReportLoad func() (done func())
}

func (d Databases) find(name string) (postgres.Application, error) {
	for _, a := range d.Applications() {
		if a.Name == name {
			return applications.Postgres(a), nil
		}
	}
	return postgres.Application{}, fmt.Errorf("database %q is not configured: add it to applications.databases", name)
}

// Dump writes an uncompressed dump to w. After an error, the output is incomplete. w must not block
// once ctx is done. A statement that needs exclusive use of a table waits until the dump has ended.
//
// It works on the primary only, because a long query on the standby would delay replay or be
// canceled by it. A switchover or failover doesn't wait for a dump, which fails.
func (d Databases) Dump(ctx context.Context, name string, w io.Writer) error {
	return d.dumpWith(ctx, keepLocks, name, w)
}

// DumpYielding is Dump, but fails with pb.ErrDumpYielded as soon as another session waits for it.
func (d Databases) DumpYielding(ctx context.Context, name string, w io.Writer) error {
	return d.dumpWith(ctx, yieldLocks, name, w)
}

func (d Databases) dumpWith(ctx context.Context, policy lockPolicy, name string, w io.Writer) error {
	if _, err := d.find(name); err != nil {
		return err
	}
	if err := d.dump(ctx, policy, name, w); err != nil {
		return fmt.Errorf("dump database %s: %w", name, err)
	}
	return nil
}

func (d Databases) dump(ctx context.Context, policy lockPolicy, name string, w io.Writer) error {
	if description, err := d.Describe(ctx, name); err != nil {
		return err
	} else if description.GetSkip() { // a dump now would replace the one that is to be restored
		return errors.New("the recovery has not restored it yet")
	}
	// pg_dump would omit the rows of a lost page without an error, and could spread the damage. A check
	// that merely fails must not prevent a backup.
	if err := d.Postgres.CheckHeaps(ctx, name, nil); errors.Is(err, scrub.ErrDamaged) {
		return fmt.Errorf("%w: run shimctl verify", err)
	}

	session := applicationName + "_" + rand.Text()
	return d.watchLocks(ctx, policy, session, func(ctx context.Context) error { return d.pgDump(ctx, session, name, w) })
}

func (d Databases) pgDump(ctx context.Context, session, name string, w io.Writer) error {
	major, err := d.Postgres.MajorVersion(ctx)
	if err != nil {
		return err
	}
	conninfo, _, err := d.Postgres.SuperuserConninfo(ctx, session, major)
	if err != nil {
		return err
	}
	conninfo += admin.SessionOptions(pgsession.GuardedSettings(major, map[string]string{"deadlock_timeout": deadlockWait}))

	// With a pipe of its own, Run would give up on a slow w a few seconds after pg_dump has exited.
	output, out, err := os.Pipe()
	if err != nil {
		return err
	}
	defer output.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	exited := d.start(ctx, out, pgexec.Program{Name: "pg_dump", Out: out, LowPriority: true, Args: []string{
		"--format=custom", "--compress=0", "--no-password", "--lock-wait-timeout=" + lockWait,
		"--dbname=" + conninfo + " target_session_attrs=primary dbname=" + name,
	}})
	if _, err := io.Copy(w, d.paced(ctx, output)); err != nil {
		cancel()
		<-exited // killed
		return err
	}
	return <-exited
}

// start runs a program, and then closes its end of a pipe and delivers the result.
func (d Databases) start(ctx context.Context, pipe *os.File, p pgexec.Program) <-chan error {
	exited := make(chan error, 1)
	go func() {
		defer pipe.Close()
		exited <- d.Postgres.Run(ctx, p)
	}()
	return exited
}
