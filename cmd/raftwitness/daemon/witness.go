// Package daemon runs a witness: one voter for each cluster that it has joined.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/enroll/sites"
	"kineshim/internal/config"
	"kineshim/internal/config/reload"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/process/lifecycle"
	"kineshim/internal/process/service"
	"kineshim/raftwitness/transport"
	"kineshim/status/alarm"
	"kineshim/status/monitor"
	"kineshim/status/witnesschecks"
)

// garbagePercent starts garbage collection at a heap of 2 MB instead of the default 4 MB. A witness
// allocates little, but its memory matters on a small machine.
const garbagePercent = 50

// sharedGarbagePercent replaces it with several clusters, whose heap is mostly long-lived buffers.
const sharedGarbagePercent = 25

func tuneGarbageCollection(shared bool) {
	switch {
	case os.Getenv("GOGC") != "":
	case shared:
		debug.SetGCPercent(sharedGarbagePercent)
	default:
		debug.SetGCPercent(garbagePercent)
	}
}

// witness is a running witness.
type witness struct {
	// cfg is the configuration at the start. config has the current values of keys that can change.
	cfg     config.Witness
	config  *reload.Reloader[config.Witness]
	log     *slog.Logger
	systemd *service.Notifier
	started time.Time
	disk    *witnesschecks.DiskWatch
	hosts   *hostcache.Cache
	// listener is the port that all voters share.
	listener *transport.Listener
	// web is the http_listen port until startWeb takes it; nil if none is configured.
	web   net.Listener
	group *lifecycle.Group

	// voters is replaced by each rescan. shared means that there are several.
	voters atomic.Pointer[[]*voter]
	shared atomic.Bool

	alarmsMu sync.Mutex // held while alarms are configured; guards the fields below
	// heartbeat belongs to fileAlarms, and is shared by the voters that use them; nil: there is none.
	heartbeat  *alarm.Heartbeat
	fileAlarms config.Alarms
}

// Serve runs the voters of all clusters that this witness has joined, until ctx is canceled.
func Serve(ctx context.Context, file *File, log *slog.Logger) error {
	cfg := file.Config
	service.OutliveLog()
	service.ProtectSecrets(cfg.DataDir, log)
	if _, err := sites.Memberships(cfg.DataDir, slog.New(slog.DiscardHandler)); err != nil { // before anything is written
		return err
	}
	systemd := service.NewNotifier(log)
	defer systemd.Close()
	w := &witness{cfg: cfg, log: log, systemd: systemd, started: time.Now(),
		disk: witnesschecks.NewDiskWatch(cfg.DataDir, log)}
	w.voters.Store(new([]*voter))
	w.openConfig(file)
	return w.run(ctx)
}

func (w *witness) run(ctx context.Context) error {
	w.group, ctx = lifecycle.New(ctx, w.log)
	g := w.group
	defer g.Stop(nil) // a voter's error is already the context's cause
	err := g.Start(ctx,
		w.startDiskWatch, // first, because voters write when they start
		g.RaisePriority,
		w.awaitOwnAddresses,
		w.startPort,
		w.openWeb, // before the voters, so that a wrong address doesn't interrupt them
		// Without the socket, leave assumes that no voter runs. It refuses requests until config.Start.
		w.config.Listen(w.cfg.DataDir, nil),
		w.startVoters,
		g.Worker(func(ctx context.Context) { w.hosts.Run(ctx, w.memberAddresses) }),
		w.config.Restartable(w.startWeb, "http_listen", "page"),
		w.config.Start,
		g.Worker(w.showStatus),
		w.notifySystemd,
	)
	if err != nil && !errors.Is(err, context.Canceled) { // canceled: stopped while waiting for DNS
		return err
	}
	<-ctx.Done()
	w.systemd.Stopping(stopTimeout)
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func (w *witness) startDiskWatch(ctx context.Context) (stop func() error, err error) {
	w.disk.Check()
	go w.disk.Run(ctx) // nothing waits for it, because it may hang with the disk
	return nil, nil
}

func (w *witness) startPort(ctx context.Context) (stop func() error, err error) {
	ln, err := w.hosts.Listen(ctx, w.cfg.Listen, transport.ListenAsWitness)
	if err != nil {
		return nil, err
	}
	w.listener = transport.NewListener(ln, w.log)
	return func() error { w.listener.Close(); return nil }, nil
}

func (w *witness) openWeb(ctx context.Context) (stop func() error, err error) {
	address := w.config.Current().HTTPListen
	if address == "" {
		return nil, nil
	}
	ln, err := w.hosts.Listen(ctx, address, hostcache.ListenTCP)
	if err != nil {
		return nil, fmt.Errorf("http_listen: %w", err)
	}
	w.web = ln
	return ln.Close, nil
}

func (w *witness) startWeb(ctx context.Context) (stop func() error, err error) {
	if w.web == nil { // after a reload
		if _, err := w.openWeb(ctx); err != nil || w.web == nil {
			return nil, err
		}
	}
	ln := w.web
	w.web = nil
	w.log.Info("serving health checks, metrics and the status page", "http", ln.Addr().String())
	return w.group.Go(func(ctx context.Context) error {
		defer ln.Close()
		pages, tls := w.pages(ctx)
		return monitor.Serve(ctx, ln, tls, pages, w.log)
	}), nil
}

// notifySystemd reports that the witness is ready, and starts pinging the watchdog.
func (w *witness) notifySystemd(ctx context.Context) (stop func() error, err error) {
	w.systemd.Ready()
	return w.group.Worker(w.pingWatchdog)(ctx)
}
