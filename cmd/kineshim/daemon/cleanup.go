package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"kineshim/enroll"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/node/vips"
	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/vip"
)

// cleanUpTimeout limits a clean-up, because it delays the restart of kineshim.
const cleanUpTimeout = 15 * time.Second

// CleanUp stops the PostgreSQL and removes the virtual addresses that a killed kineshim with this
// configuration has left behind. It refuses to run while kineshim uses the data directory.
func CleanUp(ctx context.Context, cfg config.Node, log *slog.Logger, stdout io.Writer) error {
	if enrolled, err := enroll.CompleteMembers(&cfg); err != nil || !enrolled && len(cfg.Members) == 0 {
		return err // nil if the node has never run
	}
	ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	closePostgres, err := cleanUpPostgres(ctx, cfg, log, stdout)
	if errors.Is(err, postgres.ErrInUse) {
		return fmt.Errorf("%w: nothing was cleaned up, because kineshim is running", err)
	}
	return errors.Join(err, cleanUpVIPs(ctx, cfg, stdout), closePostgres(ctx))
}

// cleanUpPostgres locks the data directory, so that no kineshim can start, until done is called.
func cleanUpPostgres(ctx context.Context, cfg config.Node, log *slog.Logger,
	stdout io.Writer) (done func(context.Context) error, err error) {
	nothing := func(context.Context) error { return nil }
	pc, err := enroll.PostgresConfig(cfg, postgres.NewSecrets(), log) // it never connects, so the passwords don't matter
	if err != nil {
		return nothing, err
	}
	pg, err := pgserver.New(pc)
	if err != nil {
		return nothing, err
	}
	ended, err := pg.CleanUp(ctx)
	for _, p := range ended {
		fmt.Fprintf(stdout, "terminated %s in %s\n", p, pc.DataDir)
	}
	return pg.Close, err
}

func cleanUpVIPs(ctx context.Context, cfg config.Node, stdout io.Writer) error {
	stored, _ := settings.Read(cfg.DataDir) // the service ignores unreadable ones, too
	cfg, _ = stored.Override(cfg)
	addresses, err := vips.Configured(cfg)
	if err != nil || len(addresses) == 0 {
		return err
	}
	var kernel vip.Kernel
	defer kernel.Close()
	_ = vip.AwaitTakeover(ctx, &kernel, addresses) // if it fails, the addresses are removed without waiting
	removed, err := vip.CleanUp(&kernel, addresses)
	for _, p := range removed {
		fmt.Fprintf(stdout, "removed %s from %s\n", p.Address, p.Interface)
	}
	return err
}
