package enroll

import (
	"log/slog"
	"net"
	"path/filepath"
	"strconv"

	"kineshim/databases/applications"
	"kineshim/internal/config"
	"kineshim/postgres"
)

// PostgresConfig returns the configuration of this node's PostgreSQL.
func PostgresConfig(cfg config.Node, secrets postgres.Secrets, log *slog.Logger) (postgres.Config, error) {
	pc := LocalPostgres(cfg, secrets, log)
	var err error
	if _, pc.Port, err = hostPort(cfg.Self().Postgres); err != nil {
		return pc, err
	}
	pc.Peer.Host, pc.Peer.Port, err = hostPort(cfg.Members[cfg.Other()].Postgres)
	return pc, err
}

// LocalPostgres returns the part of it that doesn't depend on the members' addresses.
func LocalPostgres(cfg config.Node, secrets postgres.Secrets, log *slog.Logger) postgres.Config {
	return postgres.Config{
		Applications: applications.AllPostgres(cfg.Applications.Databases),
		BinDir:       cfg.Postgres.BinDir, OSUser: cfg.Postgres.OSUser,
		Settings: cfg.Postgres.Settings, SlotKeep: cfg.Postgres.SlotKeep,
		DataDir: filepath.Join(cfg.DataDir, "pgdata"), StateDir: cfg.DataDir, Private: cfg.DataDir,
		SocketDir: cfg.Postgres.SocketDir, Secrets: secrets, Log: log,
	}
}

func hostPort(s string) (string, int, error) {
	host, p, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, err
	}
	port, err := strconv.Atoi(p)
	return host, port, err
}
