// Package snapshots streams snapshots in etcd's format and replaces the table with a snapshot.
package snapshots

import (
	"context"
	"log/slog"

	"kineshim/internal/process/loglimit"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/lease"
	"kineshim/kineshim/native/compaction"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/failure"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/membership"
	"kineshim/kineshim/native/quota"
	"kineshim/kineshim/native/sequencer"
)

// Config holds the dependencies of a Manager.
type Config struct {
	Keys      *keyspace.Keyspace
	Store     *kinetable.Store
	Space     *diskspace.Monitor
	Quota     *quota.Guard
	Failure   *failure.Latch
	Cluster   membership.Cluster
	Log       *slog.Logger
	Seq       *sequencer.Sequencer
	Clock     *lease.Clock
	Compactor *compaction.Compactor
	// PaceWAL delays the next step while the standby lags.
	PaceWAL func(context.Context)
}

// Manager takes and restores snapshots.
type Manager struct {
	Config
	logLimit *loglimit.Limiter
}

// New returns a Manager.
func New(c Config) *Manager { return &Manager{Config: c, logLimit: loglimit.New(loglimit.EveryMinute)} }
