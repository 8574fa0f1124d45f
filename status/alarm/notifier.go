package alarm

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/internal/timers"
)

const (
	// maxCheckInterval and minCheckInterval limit the time between checks.
	maxCheckInterval, minCheckInterval = 10 * time.Second, time.Second
	// sendTimeout limits the delivery of one message.
	sendTimeout = 30 * time.Second
	// logFailureEvery is how often a target that keeps failing is logged.
	logFailureEvery = time.Hour
)

// Config is what a Notifier needs.
type Config struct {
	Settings config.Alarms
	// Self is this member, and Cluster the cluster's ID.
	Self    record.Member
	Cluster string
	// Site, if not nil, returns the cluster's name on a shared witness; "": none.
	Site func() string
	// UsesHostChannels, if not nil, reports whether Settings are from the file of a shared witness. The
	// servers may then have other channels.
	UsesHostChannels func() bool
	// File records across restarts which alarms were sent. The journal is stored beside it.
	File string
	// See returns this member's view, without blocking; false while the member starts or stops.
	See func() (View, bool)
	// Ask queries the other members. The result includes those that don't answer.
	Ask func() []Other
	// Fetch returns the result of Service.Journal on another member.
	Fetch func(record.Member) ([]byte, error)
	// Heartbeat is this member's; nil: none. Service runs it.
	Heartbeat *Heartbeat
	Log       *slog.Logger

	// forHost is set by NewHostService, and clusterSettings by ConfigureHost.
	forHost         bool
	clusterSettings config.Alarms
}

// Notifier sends alarms to the configured channels. It is safe for concurrent use.
type Notifier struct {
	cfg     Config
	after   map[Kind]time.Duration
	targets []*target
	journal *journal

	mu sync.Mutex // guards the fields below, and the state of the targets
	// state changes only within step.
	state alarmState
	// sending are the shared kinds that are being sent now; later are those that the rate limit
	// delays. See Answer.Handling.
	sending, later []Kind
	// blind means that the last check had no view.
	blind bool
	// wasCutOff means that the last check reached no other member.
	wasCutOff bool
	// recovered is since when the problem of each open announcement has been observed to be over.
	recovered map[[3]string]time.Time
	// stored is the significant part of File's content.
	stored []byte
}

// New creates a Notifier. Run starts it.
func New(cfg Config) *Notifier {
	n := &Notifier{cfg: cfg, after: map[Kind]time.Duration{
		NobodyServes: cmp.Or(cfg.Settings.NobodyServesAfter, config.DefaultNobodyServesAfter),
		NotArmed:     cmp.Or(cfg.Settings.NotArmedAfter, config.DefaultNotArmedAfter),
		Disk:         healthcode.Lookup(healthcode.DiskTrouble).Grace,
		Certificate:  healthcode.Lookup(healthcode.CertificateExpiring).Grace,

		siteUnreachable: cmp.Or(cfg.Settings.NobodyServesAfter, config.DefaultSiteUnreachableAfter),
	}}
	n.journal = &journal{file: filepath.Join(filepath.Dir(cfg.File), "incidents.json"), log: cfg.Log,
		merged: map[string]string{}}
	for _, s := range senders(cfg.Settings) {
		n.targets = append(n.targets, &target{sender: s})
	}

	if cfg.forHost {
		n.journal.file = ""
		n.markHostTargets()
	}
	return n
}

// Run records incidents and sends alarms until ctx is canceled.
func (n *Notifier) Run(ctx context.Context) {
	n.journal.load(n.cfg.Cluster, time.Now())
	var recording sync.WaitGroup
	recording.Go(func() { // on its own, so that a slow delivery and a slow disk don't delay each other
		for !n.cfg.forHost && timers.Sleep(ctx, timers.Align(recordEvery)) {
			n.record(time.Now())
			n.journal.save()
		}
	})
	n.runChecks(ctx)

	// This isn't deferred: a panic would wait forever, instead of ending the process.
	recording.Wait()
	n.journal.save()
}

// runChecks sends what is due until ctx is canceled. Without channels, it returns at once.
func (n *Notifier) runChecks(ctx context.Context) {
	if len(n.targets) == 0 {
		return
	}
	for _, problem := range Problems(n.cfg.Settings) {
		n.cfg.Log.Warn("alarms may not reach the operator", "problem", problem.Error())
	}
	n.load(time.Now())
	most := min(maxCheckInterval, max(minCheckInterval, min(n.after[NobodyServes], n.after[NotArmed])/3))
	check := time.NewTimer(jitter(most))
	defer check.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-check.C:
			n.step(ctx, time.Now())
			check.Reset(jitter(most))
		}
	}
}

// record updates the journal, and returns the view with the faults' real ages.
func (n *Notifier) record(now time.Time) (View, bool) {
	v, ok := n.cfg.See()
	if !ok {
		return v, false
	}
	n.journal.observe(n.cfg.Self.Name, v, now)
	n.journal.copyFrom(v.Others, n.cfg.Fetch, now)
	v.Report = n.journal.read().Faults.Backdate(v.Report, now)
	return v, true
}

// jitter returns a randomized time until the next check. Two members that always checked at the
// same moment would each find the other about to send, and wait forever.
func jitter(most time.Duration) time.Duration { return most - rand.N(most/5) }

// Answer returns the encoded response to another member's alarm query.
func (n *Notifier) Answer() []byte {
	var a Answer
	if n.cfg.Self.Role == record.Data {
		v, _ := n.cfg.See()
		a = serverAnswer(n.cfg.Self.Name, v.Report)
	}
	a.Failures, a.Channels = n.Failures(), channelKinds(n.cfg.Settings)

	n.mu.Lock()
	defer n.mu.Unlock()
	a.Handling = slices.Concat(n.sending, n.later)
	a.Able = !n.blind && slices.ContainsFunc(n.targets, func(x *target) bool { return !x.deliveries.failing() })
	a.Reported = n.state.spans()
	_, a.Journal = n.journal.export()
	return a.encode()
}

// step runs one check, and sends what is due.
func (n *Notifier) step(ctx context.Context, now time.Time) {
	v, ok := n.record(now)
	n.mu.Lock()
	n.blind = !ok
	if !ok { // other members must not wait for this one
		n.later = nil
		n.mu.Unlock()
		return
	}
	n.state.observe(n.cfg.Self.Name, v, n.after, now)
	n.retryIfReconnected(v, now)
	closing := len(n.orphans(v, now)) > 0 || slices.ContainsFunc(n.targets, func(x *target) bool {
		return !now.Before(x.retryAt) && n.state.owesClosing(x.name)
	})
	n.mu.Unlock()
	if closing { // another member may just have done that
		v.Others = n.cfg.Ask()
		n.journal.copyFrom(v.Others, n.cfg.Fetch, now)
	}
	n.sendDue(ctx, v, now)
	n.save()
}

// retryIfReconnected tries the failing targets soon after this member's network has returned. It
// requires mu.
func (n *Notifier) retryIfReconnected(v View, now time.Time) {
	cut := isCutOff(v.Others)
	if n.wasCutOff && !cut {
		for _, x := range n.targets {
			x.retrySoon(now)
		}
	}
	n.wasCutOff = cut
}

func (n *Notifier) sendDue(ctx context.Context, v View, now time.Time) {
	n.mu.Lock()
	n.reconcile(now)
	orphans := n.orphans(v, now)
	due, later := map[*target][]Kind{}, map[*target][]Kind{}
	for _, x := range n.targets {
		if !now.Before(x.retryAt) {
			due[x], later[x] = n.state.due(x.name, now)
			due[x] = n.state.dropCovered(x, due[x])
			due[x] = slices.DeleteFunc(due[x], func(k Kind) bool {
				return !n.state.Conditions[k].Open && v.contradictsRecovery(k)
			})
		}
	}
	n.sending, n.later = n.state.toAskAbout(due), n.state.toAskAbout(later)
	ask := n.sending
	n.mu.Unlock()
	held := n.takeTurns(ask, due, now)
	var wg sync.WaitGroup
	for x, all := range due {
		all = slices.DeleteFunc(all, func(k Kind) bool { return held[k] })
		wg.Go(func() {
			if n.notify(ctx, x, all, orphans, v, now) && len(all) == 0 {
				n.probe(ctx, x, now)
			}
		})
	}
	wg.Wait()
	n.mu.Lock()
	n.sending = nil
	n.mu.Unlock()
}

// takeTurns queries the other members, and returns the kinds that this member must not send now. It
// removes from due what only some targets must not get.
func (n *Notifier) takeTurns(all []Kind, due map[*target][]Kind, now time.Time) (held map[Kind]bool) {
	if len(all) == 0 {
		return nil
	}
	others := n.cfg.Ask()
	n.journal.copyFrom(others, n.cfg.Fetch, now)
	cut := isCutOff(others)
	n.mu.Lock()
	defer n.mu.Unlock()
	held = map[Kind]bool{}
	for _, k := range all {
		m := n.state.Conditions[k]
		if m.CutOff = cut && k == NobodyServes; m.CutOff && m.Open {
			m.Facts.Headline = cutOff(n.cfg.Self.Name, others)
		}
		v := turn(n.cfg.Self, k, *m, others, now)
		if v == skip && k == NobodyServes && m.Open {
			v = n.turnForHost(due, others)
		}
		held[k] = v != notify
		switch {
		case v == skip:
			n.state.skip(k)
		case v == wait && m.waitingSince.IsZero():
			m.waitingSince = now
		}
	}
	return held
}

// notify sends the due messages to the target, up to the first failure. It reports whether there was none.
func (n *Notifier) notify(ctx context.Context, x *target, all []Kind, orphans announcements, v View,
	now time.Time) bool {
	for _, k := range all {
		if err := n.notifyOf(ctx, x, k, v, now); err != nil {
			n.retryLater(x, k, err, now)
			return false
		}
	}
	for _, a := range orphans {
		if err := n.closeOrphan(ctx, x, a, v, now); err != nil {
			n.retryLater(x, a.Kind, err, now)
			return false
		}
	}
	return true
}

func (n *Notifier) retryLater(x *target, k Kind, err error, now time.Time) {
	n.mu.Lock()
	x.backOff(now)
	shouldLog := now.Sub(x.lastLogged) >= logFailureEvery
	if shouldLog {
		x.lastLogged = now
	}
	n.mu.Unlock()
	if shouldLog {
		n.cfg.Log.Warn("alert delivery failed; retrying", "by", x.name, "kind", k, "error", err)
	}
}

// notifyOf sends the target a message of one kind, unless the previous message covered it.
func (n *Notifier) notifyOf(ctx context.Context, x *target, k Kind, v View, now time.Time) error {
	n.mu.Lock()
	due, _ := n.state.due(x.name, now)
	m, leftOut := *n.state.Conditions[k], n.state.omitted(x.name, k)
	announced := n.state.Targets[x.name][k].Open
	n.mu.Unlock()
	if !slices.Contains(due, k) {
		return nil
	}
	msg := compose(k, m, v.Report)
	msg.LeftOut = leftOut
	awaiting := n.awaiting(x, k, n.cfg.Self.Name, v)
	isOver := msg.State == stateResolved
	if isOver && !announced && len(awaiting) == 0 {
		msg.State = stateInfo
		msg.Headline = "Already over: " + m.Facts.Headline
	}
	if isOver || m.OutageOver {
		n.addHistory(&msg, k, n.cfg.Self.Name, v, now)
	}
	if err := n.deliver(ctx, x, msg, now); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.state.markSent(x.name, k, m, now)
	if m.Open {
		n.announce(x, k, m, now)
	} else {
		n.markClosed(x, awaiting)
	}
	return nil
}

// deliver sends an alarm, and logs its success.
func (n *Notifier) deliver(ctx context.Context, x *target, msg Message, now time.Time) error {
	if err := n.send(ctx, x, msg, now); err != nil {
		return err
	}
	n.cfg.Log.Info("alert sent", "by", x.name, "kind", msg.Kind, "headline", msg.Headline)
	return nil
}

// send delivers one message and records the outcome.
func (n *Notifier) send(ctx context.Context, x *target, msg Message, now time.Time) error {
	msg.Node, msg.Cluster = n.cfg.Self.Name, n.cfg.Cluster
	if n.cfg.Site != nil {
		msg.Site = n.cfg.Site()
	}
	msg.finish()

	limited, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	start := time.Now()
	err := x.send(limited, msg)
	if err != nil && ctx.Err() != nil { // a shutdown says nothing about the channel
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	x.record(err, now.Add(time.Since(start)))
	return err
}

// load reads which alarms were sent before the process started.
func (n *Notifier) load(now time.Time) {
	var old alarmState
	if err := readJSON(n.cfg.File, &old); err != nil {
		n.cfg.Log.Warn("can't read which alarms were sent: some may be repeated", "error", err)
		old = alarmState{}
	}
	var names []string
	for _, x := range n.targets {
		x.id = x.identify()
		names = append(names, x.name)
	}
	old.prepare(n.cfg.Cluster, names, now)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.state = old
	for _, x := range n.targets {
		x.deliveries.failure = old.Failures[x.name]
	}
}

// save stores the state if it has changed significantly. If that fails, as on a full disk, a
// restart may repeat a message.
func (n *Notifier) save() {
	n.mu.Lock()
	n.state.Failures = map[string]Failure{}
	for _, x := range n.targets {
		if x.deliveries.failing() {
			n.state.Failures[x.name] = x.deliveries.failure
		}
	}
	n.mu.Unlock()
	significant, err := json.Marshal(n.state.significant())
	if err != nil || bytes.Equal(significant, n.stored) {
		return
	}
	b, err := json.Marshal(n.state)
	if err != nil {
		return
	}
	if err := fsutil.Replace(n.cfg.File, b, 0o600, -1, -1, false); err != nil {
		n.cfg.Log.Debug("can't save which alarms were sent", "error", err)
		return
	}
	n.stored = significant
}
