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
// it runs again. Its Node doesn't show that if k3s or the datastore was stopped first. It has the
// instance that has stopped, and is empty after a shutdown of the cluster.
const announcedFile = "workloads-other-stopped"

// lastWord is what the other kineshim has last said about itself.
type lastWord struct {
	// instance identifies its process; "": unknown.
	instance string
	stopped  bool
}

// announcement keeps announcedFile up to date.
type announcement struct {
	mu sync.Mutex // guards the fields below
	// known means that last is from this process, and final that this process is about to stop too.
	known, final bool
	last         lastWord
}

// NoteClusterShutdown records that both servers are being stopped on purpose.
func (m *Manager) NoteClusterShutdown() { m.noteAnnouncement(lastWord{stopped: true}, true) }

func (m *Manager) observeAnnouncement() {
	s := m.cfg.Standing()

	// A new process may have come and gone between two observations.
	isNew := s.PeerInstance != "" && s.PeerInstance != m.lastWord().instance
	if s.PeerStopping || !s.PeerHeard.IsZero() || isNew {
		m.noteAnnouncement(lastWord{s.PeerInstance, s.PeerStopping}, false)
	}
}

func (m *Manager) noteAnnouncement(word lastWord, final bool) {
	a := &m.announcement
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.final {
		return
	}
	unchanged := a.known && a.last == word
	a.known, a.final, a.last = true, final, word
	if unchanged {
		return
	}

	var err error
	if path := filepath.Join(m.cfg.DataDir, announcedFile); word.stopped {
		err = fsutil.WriteDurably(path, []byte(word.instance), 0o600)
	} else {
		err = os.RemoveAll(path)
	}
	if err != nil {
		m.cfg.Log.Warn("can't record whether the other server was stopped on purpose", "error", err)
	}
}

func (m *Manager) lastWord() lastWord {
	m.announcement.mu.Lock()
	defer m.announcement.mu.Unlock()
	if m.announcement.known {
		return m.announcement.last
	}

	instance, err := os.ReadFile(filepath.Join(m.cfg.DataDir, announcedFile))
	return lastWord{instance: string(instance), stopped: !errors.Is(err, fs.ErrNotExist)}
}

func (s Server) Loss(context.Context, *pb.LossRequest) (*pb.LossVerdict, error) {
	standing := s.cfg.Standing()
	v, in := s.current()
	last := s.lastWord()
	r := &pb.LossVerdict{Server: s.cfg.Other, LastInstance: last.instance}

	if !v.Heard.Equal(s.started) {
		r.HeardUnixMilli = v.Heard.UnixMilli()
	}
	if v.Silent && standing.PeerHeard.IsZero() {
		r.SilentMs = time.Since(v.Heard).Milliseconds()
		r.ConfirmedMs = v.Confirmed.Milliseconds()
		r.Lost = v.Lost && standing.Primary
		r.Off = in.proof != ""
	}

	switch {
	case s.api.Load() == nil:
		r.Obstacle = "moving pods isn't enabled: sudo shimctl workloads enable"
	case standing.Paused:
		r.Obstacle = "failover is paused"
	case last.stopped:
		r.Obstacle = s.cfg.Other + " was shut down on purpose"
		r.OnlyStopped = !s.shuttingDown.Load()
	case s.shuttingDown.Load():
		r.Obstacle = s.cfg.Self + " is shutting down"
	}
	return r, nil
}
