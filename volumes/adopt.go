package volumes

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Operation is a command that gives a claim a new source. Its values are stored.
type Operation string

// The operations.
const (
	Restore Operation = "restore"
	Release Operation = "release"
	Move    Operation = "move"
)

// Origin says how a directory became a claim's source. It is a stored format.
type Origin struct {
	Operation Operation `json:"operation"`
	At        time.Time `json:"at"`
	// From is the server that the claim was bound to before.
	From string `json:"from,omitempty"`
	// BackupTime is that of the restored backup. It is zero if a restore created the claim empty.
	BackupTime time.Time `json:"backupTime,omitzero"`
	// LastAlive is only set by an automatic recovery. It is the last sign of life of From.
	LastAlive time.Time `json:"lastAlive,omitzero"`
	// ReadyPods counts the claim's pods that were ready before a move stopped them.
	ReadyPods int `json:"readyPods,omitempty"`
}

// firstGeneration begins with a claim's first backup, without any Operation.
const firstGeneration = 1

// ErrTakenOver means that another operation has changed the claim since this one was planned.
var ErrTakenOver = errors.New("another restore, release or move has taken over")

// Adopt makes a directory of this server the claim's source, in a new generation. The caller holds
// the claim's lock, and has chosen the directory from known, which is a result of Known.
//
// Of two servers that adopt from the same knowledge, only one may succeed. Otherwise, the slower one
// would supersede the directory in which the faster one's pods are already writing. For the same
// reason, the local record is written last: it would be published later, after a crash.
func (h Host) Adopt(ctx context.Context, kv etcdserverpb.KVClient, known Catalog, c Claim, path string,
	origin Origin) error {
	dir, err := h.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()

	before := known[c.UID]
	e := Entry{Claim: c, Origin: origin, Last: before.Last}
	if e.Source, err = h.Identify(dir); err != nil {
		return err
	}
	e.Source.Generation = before.NextGeneration(time.Now())
	if before.Last == nil { // so that a restore can still create it empty
		e.UnusedAt = before.UnusedAt
	}

	if err := publish(ctx, kv, e, max(before.Source.Generation, firstGeneration)); err != nil {
		return err
	}
	return h.Record(e)
}
