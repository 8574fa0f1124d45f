package workloads

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"kineshim/internal/fsutil"
	pb "kineshim/proto"
)

// announcedFile exists in the data directory from when the other kineshim is stopped on purpose until
// it runs again. Its Node doesn't show that if k3s or the datastore was stopped first.
const announcedFile = "workloads-other-stopped"

// announcement keeps announcedFile up to date.
type announcement struct {
	mu sync.Mutex // guards the fields below
	// known means that stopped is from this process, and final that this process is about to stop too.
	known, stopped, final bool
}

// NoteClusterShutdown records that both servers are being stopped on purpose.
func (m *Manager) NoteClusterShutdown() { m.noteAnnouncement(true, true) }

func (m *Manager) observeAnnouncement() {
	if s := m.cfg.Standing(); s.PeerStopping || !s.PeerHeard.IsZero() {
		m.noteAnnouncement(s.PeerStopping, false)
	}
}

func (m *Manager) noteAnnouncement(stopped, final bool) {
	a := &m.announcement
	a.mu.Lock()
	defer a.mu.Unlock()

	unchanged := a.known && a.stopped == stopped
	a.final = a.final || final
	if unchanged || (a.final && !stopped) {
		return
	}
	a.known, a.stopped = true, stopped

	var err error
	if path := filepath.Join(m.cfg.DataDir, announcedFile); stopped {
		err = fsutil.WriteDurably(path, nil, 0o600)
	} else {
		err = os.RemoveAll(path)
	}
	if err != nil {
		m.cfg.Log.Warn("can't record whether the other server was stopped on purpose", "error", err)
	}
}

func (m *Manager) stopWasAnnounced() bool {
	m.announcement.mu.Lock()
	defer m.announcement.mu.Unlock()
	if m.announcement.known {
		return m.announcement.stopped
	}

	_, err := os.Stat(filepath.Join(m.cfg.DataDir, announcedFile))
	return !errors.Is(err, fs.ErrNotExist)
}

func (s Server) Loss(context.Context, *pb.LossRequest) (*pb.LossVerdict, error) {
	standing := s.cfg.Standing()
	v, in := s.current()
	r := &pb.LossVerdict{Server: s.cfg.Other}

	if !v.Heard.Equal(s.started) {
		r.HeardUnixMilli = v.Heard.UnixMilli()
	}
	if v.Silent && standing.PeerHeard.IsZero() {
		r.SilentMs = time.Since(v.Heard).Milliseconds()
		r.Lost = v.Lost && standing.Primary
		r.Off = in.proof != ""
	}

	switch {
	case s.api.Load() == nil:
		r.Obstacle = "moving pods isn't enabled: sudo shimctl workloads enable"
	case standing.Paused:
		r.Obstacle = "failover is paused"
	case s.stopWasAnnounced():
		r.Obstacle = s.cfg.Other + " was shut down on purpose"
	case s.shuttingDown.Load():
		r.Obstacle = s.cfg.Self + " is shutting down"
	}
	return r, nil
}
