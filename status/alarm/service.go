package alarm

import (
	"context"
	"reflect"
	"sync"
	"sync/atomic"

	"kineshim/internal/config"
	"kineshim/status/incident"
	"kineshim/status/monitor"
)

// Service runs a Notifier and its heartbeat, and replaces them when the settings change. The next
// Notifier continues from Config.File, as after a restart. It is safe for concurrent use.
type Service struct {
	current atomic.Pointer[Notifier]

	mu sync.Mutex // guards the fields below
	// ctx is Run's; nil unless it runs. stop ends the current Notifier, and waits for it.
	ctx  context.Context
	stop func()
}

// NewService creates a Service and starts nothing.
func NewService(cfg Config) *Service {
	s := &Service{}
	s.current.Store(New(cfg))
	return s
}

// Run sends alarms and heartbeats until ctx is canceled.
func (s *Service) Run(ctx context.Context) {
	s.mu.Lock()
	s.ctx = ctx
	s.start()
	s.mu.Unlock()
	<-ctx.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stop()
	s.ctx = nil
}

// Configure switches to other settings, unless they are the current ones. heartbeat belongs to
// them.
func (s *Service) Configure(settings config.Alarms, heartbeat *Heartbeat) {
	s.configure(settings, config.Alarms{}, heartbeat)
}

func (s *Service) configure(settings, clusterSettings config.Alarms, heartbeat *Heartbeat) {
	s.mu.Lock()
	defer s.mu.Unlock()
	cfg := s.current.Load().cfg
	if reflect.DeepEqual(cfg.Settings, settings) && reflect.DeepEqual(cfg.clusterSettings, clusterSettings) {
		return
	}
	cfg.Settings, cfg.Heartbeat = settings, heartbeat
	cfg.clusterSettings = clusterSettings
	if s.ctx != nil {
		s.stop()
		defer s.start()
	}
	s.current.Store(New(cfg))
}

func (s *Service) start() {
	n := s.current.Load()
	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	running.Go(func() { n.Run(ctx) })
	running.Go(func() { n.cfg.Heartbeat.Run(ctx) })
	s.stop = func() {
		cancel()
		running.Wait()
	}
}

// Answer calls Notifier.Answer.
func (s *Service) Answer() []byte { return s.current.Load().Answer() }

// Channels calls Notifier.Channels.
func (s *Service) Channels() []monitor.AlarmChannel { return s.current.Load().Channels() }

// ChannelKinds returns the kinds of channels by member, for this one and those that have reported theirs.
func (s *Service) ChannelKinds(others []Other) map[string][]string {
	cfg := s.current.Load().cfg
	all := map[string][]string{cfg.Self.Name: channelKinds(cfg.Settings)}
	for _, o := range others {
		if !o.IsActive() || o.Answer.Channels == nil {
			continue
		}

		var kinds []string
		for _, kind := range o.Answer.Channels {
			kinds = append(kinds, line(kind))
		}
		all[o.Name] = kinds
	}
	return all
}

// Failures calls Notifier.Failures.
func (s *Service) Failures() []Failure { return s.current.Load().Failures() }

// Try calls Notifier.Try.
func (s *Service) Try(ctx context.Context) ([]Result, error) { return s.current.Load().Try(ctx) }

// Journal returns this member's encoded journal, for the other members.
func (s *Service) Journal() []byte {
	encoded, _ := s.current.Load().journal.export()
	return encoded
}

// Faults returns the journal's faults, which must not be modified.
func (s *Service) Faults() incident.Log { return s.current.Load().journal.read().Faults }

// Incidents returns the cluster's incidents, and the view to describe them with; none while the member starts
// or stops.
func (s *Service) Incidents() ([]incident.Incident, View) {
	n := s.current.Load()
	v, ok := n.cfg.See()
	if !ok {
		return nil, v
	}
	return n.journal.read().Faults.Incidents(), v
}
