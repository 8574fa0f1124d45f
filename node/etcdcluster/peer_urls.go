package etcdcluster

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"
	"kineshim/internal/timers"
)

const (
	// PeerClientsFile is the file in the data directory.
	PeerClientsFile = "peer-clients.json"
	// peerClientsPoll is the interval of checks for changed URLs. They change only when the other
	// node restarts.
	peerClientsPoll = time.Second
)

// PeerURLs has the URLs of the other data node's etcd API. They are stored on disk, so that
// clients can get them while that node is down, even after a restart of this one. That is when
// clients need them most.
type PeerURLs struct {
	path string
	// ask returns what the other node has reported since this process started.
	ask func() (serverID string, urls []string)
	log *slog.Logger
	// onDisk is the file's content at the start.
	onDisk PeerClients

	mu   sync.Mutex // guards kept
	kept PeerClients
}

// PeerClients is the file's content.
type PeerClients struct {
	ServerID string   `json:"server_id"`
	URLs     []string `json:"urls"`
}

// OpenPeerURLs reads the file. If it is missing or damaged, the URLs are unknown until the
// other node reports them.
func OpenPeerURLs(dataDir string, ask func() (string, []string), log *slog.Logger) *PeerURLs {
	p := &PeerURLs{path: filepath.Join(dataDir, PeerClientsFile), ask: ask, log: log}
	text, err := fsutil.ReadFile(p.path)
	if err == nil {
		err = checkedjson.Unmarshal(text, &p.onDisk)
	}
	p.kept = p.onDisk
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("the stored client URLs of the other node can't be read: they are unknown until it connects", "error", err)
	}
	return p
}

// of returns the URLs of the data node with the server ID. A replacement may have other URLs.
func (p *PeerURLs) of(serverID string) []string {
	now := p.refresh()
	if now.ServerID != serverID {
		return nil
	}
	return now.URLs
}

// refresh returns the latest URLs. If the other node's version doesn't report any, the stored ones
// are kept.
func (p *PeerURLs) refresh() PeerClients {
	serverID, urls := p.ask()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(urls) > 0 {
		p.kept = PeerClients{serverID, urls}
	}
	return p.kept
}

func (k PeerClients) equal(other PeerClients) bool {
	return k.ServerID == other.ServerID && slices.Equal(k.URLs, other.URLs)
}

// Run keeps the file up to date until ctx is canceled, and retries failed writes.
func (p *PeerURLs) Run(ctx context.Context) error {
	t := timers.NewTicker(peerClientsPoll)
	defer t.Stop()
	written, failed := p.onDisk, false
	for {
		if now := p.refresh(); !now.equal(written) {
			err := p.write(now)
			if err == nil {
				written = now
			} else if !failed {
				p.log.Warn("storing the other node's client URLs failed: "+
					"after a restart they are unknown until it connects", "error", err)
			}
			failed = err != nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
	}
}

func (p *PeerURLs) write(now PeerClients) error {
	text, err := json.Marshal(now)
	if err != nil {
		return err
	}
	return fsutil.WriteDurably(p.path, checkedjson.Seal(text), 0o600)
}
