package volumes

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
)

const (
	// MovePrefix is followed by the name of the source's Node. The value is a request of package transfer.
	MovePrefix = "/kineshim/volumes/moves/"
	// MoveSilenceLimit is how long a move waits for its source. It covers two runs of the source's timer.
	MoveSilenceLimit = 150 * time.Second

	// wakeFile is in the daemon's runtime directory. kineshim-volumes.path starts root's job when it is written.
	wakeFile  = "move-requested"
	wakeEvery = 2 * time.Second
)

// MoveAsker says who has asked for a move, and when. It is part of a stored format.
type MoveAsker struct {
	Asked time.Time `json:"asked"`
	// AskedBy is the target's name in kineshim. Up to 0.7.0, requests lack it.
	AskedBy string `json:"askedBy,omitempty"`
}

// Waker starts root's job when the other server asks for a move. It runs in the daemon. That only saves
// the wait for the job's timer, which takes over after any failure.
type Waker struct {
	KV   etcdserverpb.KVClient
	Self string
	// RunDir is the daemon's runtime directory; "" without systemd.
	RunDir string
	Log    *slog.Logger
}

// Run returns when ctx is canceled. It writes the file again and again until the request has an answer,
// because systemd ignores a write while the job is running, even if that is about to exit.
func (w Waker) Run(ctx context.Context) {
	if w.RunDir == "" {
		return
	}

	for timers.Sleep(ctx, wakeEvery) {
		requests, err := k3sdata.Values(ctx, w.KV, MovePrefix)
		if err != nil || !slices.ContainsFunc(requests, w.awaitsJob) { // the status reports an outage
			continue
		}
		if err := os.WriteFile(filepath.Join(w.RunDir, wakeFile), nil, 0o600); err != nil {
			w.Log.Warn("can't start the job for a move; it waits for its timer", "error", err)
		}
	}
}

func (w Waker) awaitsJob(encoded []byte) bool {
	var request struct {
		MoveAsker
		Answer json.RawMessage `json:"answer"`
	}
	if json.Unmarshal(encoded, &request) != nil { // the job reports that
		return false
	}

	isRecent := time.Since(request.Asked).Abs() < MoveSilenceLimit // a killed move leaves its request behind
	return isRecent && request.AskedBy != w.Self && request.Answer == nil
}
