package volumes

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"

	"kineshim/k3s/k3sdata"
)

// JournalPrefix is followed by a claim's UID. The journal is in the datastore, so that the other
// server can take over, and a rollback leaves no claim without either its PV or a copy of it.
const JournalPrefix = "/kineshim/volumes/restores/"

// Journal exists from before an Operation changes a claim's PV until the new PV is bound. It is a
// stored format.
type Journal struct {
	PV   *core.PersistentVolume `json:"pv"`
	From string                 `json:"from"`
	// Backup is the ID of the snapshot that is being installed, if there is one yet.
	Backup string `json:"backup"`
	// Target is the directory with the wanted files, before and after it is renamed. It has only a
	// Server while a move waits for its snapshot.
	Target Source `json:"target"`

	// An older release's journal lacks the following fields.

	Operation Operation `json:"operation,omitempty"`
	Began     time.Time `json:"began,omitzero"`
	// Generation is that of the claim's source when the operation was planned.
	Generation int64 `json:"generation,omitempty"`
	// Application names the claims that change together. Their pods may not exist meanwhile.
	Application []string `json:"application,omitempty"`
	// Outage is set if the operation was planned while From was down.
	Outage *Outage `json:"outage,omitempty"`
	// LastAlive is as in Origin.
	LastAlive time.Time `json:"lastAlive,omitzero"`
	// Heartbeat is renewed while a move runs.
	Heartbeat time.Time `json:"heartbeat,omitzero"`
	// ReadyPods is as in Origin.
	ReadyPods int `json:"readyPods,omitempty"`
}

const (
	// HeartbeatEvery is how often a move renews its journals. heartbeatTimeout outlasts a failover.
	HeartbeatEvery   = 5 * time.Second
	heartbeatTimeout = 30 * time.Second
	// RebindTime is how long an operation without a heartbeat may leave a claim without its PV.
	RebindTime = 5 * time.Minute
	// ReadyTimeout is how long moved pods get to become ready. They may have to pull their images.
	ReadyTimeout = 5 * time.Minute
)

// Running reports whether the operation's process seems to be alive.
func (j Journal) Running(now time.Time) bool {
	if j.Heartbeat.IsZero() {
		return now.Sub(j.Began).Abs() < RebindTime
	}
	return now.Sub(j.Heartbeat).Abs() < heartbeatTimeout
}

// Adopted reports whether the operation has made its target the claim's source. The former server
// then sets its directory aside, so the operation must be finished, whatever has become of the PV.
func (j Journal) Adopted(source Source) bool {
	// An operator's target may have been the source all along. A recovery's never was.
	isNew := source.Generation > j.Generation || !j.LastAlive.IsZero()
	return isNew && source.Is(j.Target)
}

// Outage identifies one period in which a server is down.
type Outage struct {
	// LastReport is the last heartbeat in its Node's status; zero if it had no Node.
	LastReport time.Time `json:"lastReport,omitzero"`
}

// LoadJournals returns the journals of all unfinished operations, by the UID of their claim.
func LoadJournals(ctx context.Context, kv etcdserverpb.KVClient) (map[string]Journal, error) {
	values, err := k3sdata.Values(ctx, kv, JournalPrefix)
	if err != nil {
		return nil, err
	}

	journals := map[string]Journal{}
	for _, value := range values {
		var j Journal
		if err := json.Unmarshal(value, &j); err != nil {
			return nil, fmt.Errorf("read a key below %s: %w", JournalPrefix, err)
		}
		if j.PV == nil || j.PV.Spec.ClaimRef == nil {
			return nil, fmt.Errorf("a key below %s names no claim", JournalPrefix)
		}
		journals[string(j.PV.Spec.ClaimRef.UID)] = j
	}
	return journals, nil
}
