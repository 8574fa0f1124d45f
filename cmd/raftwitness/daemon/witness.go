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
	"slices"
	"sync"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/config/reload"
	"kineshim/internal/config/settings"
	"kineshim/internal/health/alarm"
	"kineshim/internal/health/monitor"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/process/lifecycle"
	"kineshim/internal/process/service"
	"kineshim/internal/version"
	"kineshim/node/members"
	"kineshim/raftwitness"
	"kineshim/raftwitness/transport"
)

// garbagePercent starts garbage collection at a heap of 2 MB instead of the default 4 MB. A witness
// allocates little, but its memory matters on a small machine.
const garbagePercent = 50

// witness is a running witness.
type witness struct {
	// cfg is the configuration at the start. config has the current values of keys that can change.
	cfg     config.Witness
	config  *reload.Reloader[config.Witness]
	log     *slog.Logger
	systemd *service.Notifier
	started time.Time
	disk    *diskWatch
	hosts   *hostcache.Cache
	// listener is the port that all voters share.
	listener *transport.Listener
	// web is the http_listen port until startWeb takes it; nil if none is configured.
	web         net.Listener
	memberships []membership
	// voters has an entry for each membership, in the same order.
	voters []voter
	group  *lifecycle.Group

	alarmsMu sync.Mutex // held while alarms are configured; guards the fields below
	// notified are the running voters, once all have started.
	notified []voter
	// heartbeat belongs to fileAlarms, and is shared by the voters that use them; nil: there is none.
	heartbeat  *alarm.Heartbeat
	fileAlarms config.Alarms
}

// voter is the witness's voter in one cluster. If it could not be started, node is nil and err is
// the reason.
type voter struct {
	cluster  string
	node     *raftwitness.Node
	alarms   *alarm.Service
	settings *settings.Member
	health   *members.Health
	err      error
}

// running returns the voters that were started.
func (w *witness) running() []voter {
	return slices.DeleteFunc(slices.Clone(w.voters), func(v voter) bool { return v.node == nil })
}

// Serve runs the voters of all clusters that this witness has joined, until ctx is canceled.
func Serve(ctx context.Context, file *File, log *slog.Logger) error {
	cfg := file.Config
	service.OutliveLog()
	service.ProtectSecrets(cfg.DataDir, log)
	all, err := memberships(cfg.DataDir, log)
	if err != nil {
		return err
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(garbagePercent)
	}
	systemd := service.NewNotifier(log)
	defer systemd.Close()
	w := &witness{cfg: cfg, log: log, systemd: systemd, started: time.Now(),
		disk: newDiskWatch(cfg.DataDir, log), memberships: all}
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
		w.startVoters,
		g.Worker(func(ctx context.Context) { w.hosts.Run(ctx, w.memberAddresses) }),
		w.config.Restartable(w.startWeb, "http_listen", "page"),
		w.startAlarms,
		w.config.Start,
		w.config.Listen(w.cfg.DataDir, nil),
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
	w.disk.check()
	go w.disk.run(ctx) // nothing waits for it, because it may hang with the disk
	return nil, nil
}

func (w *witness) startPort(ctx context.Context) (stop func() error, err error) {
	ln, err := w.hosts.Listen(ctx, w.cfg.Listen, transport.Listen)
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

// startVoters starts all voters that it can. A broken one doesn't keep the others from voting.
func (w *witness) startVoters(context.Context) (stop func() error, err error) {
	var stops []func() error
	var broken []error
	for _, m := range w.memberships {
		log := w.log.With("cluster", m.cluster)
		list := members.New(m.id)
		v := &voter{cluster: m.cluster, settings: w.openSettings(m, log), health: members.NewHealth(list)}
		v.alarms = w.newNotifier(m, v)
		opened := make(chan struct{}) // a server may ask before Open returns
		n, err := m.open(raftwitness.Config{
			Listener: w.listener, Dial: w.hosts.DialTimeout, Log: log, Alarms: v.alarms.Answer, Journal: v.alarms.Journal,
			Hosts: w.hosts, Address: func(name string) string { return w.cfg.Members[name].Raft },
			Settings: v.settings.AnswerAsWitness, Report: func(known string) []byte {
				<-opened
				return members.EncodeReport(w.report(*v), m.id.Name, known)
			},
		})
		v.node, v.err = n, service.ExplainAccess(err, w.cfg.DataDir)
		list.SetVoter(n)
		close(opened)
		if err := v.err; err != nil {
			log.Error("not voting in this cluster", "as", m.id.ServerID, "error", err)
			broken = append(broken, fmt.Errorf("cluster %s: %w", m.cluster, err))
			w.voters = append(w.voters, voter{cluster: m.cluster, err: err})
			continue
		}
		w.voters = append(w.voters, *v)
		stops = append(stops, w.group.Go(func(ctx context.Context) error {
			if err := n.Run(ctx); err != nil {
				return fmt.Errorf("cluster %s: %w", m.cluster, err)
			}
			return nil
		}))
		log.Info("voting in this cluster",
			"as", m.id.ServerID, "listen", w.listener.Addr().String(), "version", version.Version)
	}
	if len(broken) == len(w.memberships) {
		return nil, errors.Join(broken...)
	}
	return func() error { return stopConcurrently(stops) }, nil
}

func stopConcurrently(stops []func() error) error {
	errs := make([]error, len(stops))
	var wg sync.WaitGroup
	for i, stop := range stops {
		wg.Go(func() { errs[i] = stop() })
	}
	wg.Wait()
	return errors.Join(errs...)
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
	running := w.running()
	w.systemd.Ready()
	return w.group.Worker(func(ctx context.Context) { pingWatchdog(ctx, w.systemd, running) })(ctx)
}
