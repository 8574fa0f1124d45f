package volumes

import (
	"context"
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
}

// Adopt makes a directory of this server the claim's source, in a new generation. known is from Known.
// The caller holds the claim's lock.
func (h Host) Adopt(ctx context.Context, kv etcdserverpb.KVClient, known Catalog, c Claim, path string) error {
	dir, err := h.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	e := Entry{Claim: c, Last: known[c.UID].Last}
	if e.Source, err = h.Identify(dir); err != nil {
		return err
	}
	e.Source.Generation = known[c.UID].NextGeneration(time.Now())
	if err := h.Record(e); err != nil {
		return err
	}
	return Publish(ctx, kv, e)
}
