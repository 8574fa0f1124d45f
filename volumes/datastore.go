package volumes

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/k3s/k3sdata"
)

const (
	// SettingKey exists while volumes are backed up. Older releases would reject it in a YAML file.
	SettingKey = "/kineshim/volumes/enabled"
	// CatalogPrefix is followed by a claim's UID. The value is an Entry, as JSON.
	CatalogPrefix = "/kineshim/volumes/claims/"
)

// Enabled reports whether volumes are backed up.
func Enabled(ctx context.Context, kv etcdserverpb.KVClient) (bool, error) {
	value, err := k3sdata.Value(ctx, kv, SettingKey)
	return value != nil, err
}

// SetEnabled changes the setting for both servers.
func SetEnabled(ctx context.Context, kv etcdserverpb.KVClient, on bool) error {
	if !on {
		return k3sdata.Set(ctx, kv, SettingKey, nil)
	}
	return k3sdata.Update(ctx, kv, SettingKey, func(old []byte) ([]byte, error) {
		if old != nil {
			return old, nil
		}
		return time.Now().UTC().MarshalText()
	})
}

// EnabledSince returns when the setting was turned on; the zero time if it is off.
func EnabledSince(ctx context.Context, kv etcdserverpb.KVClient) (since time.Time, err error) {
	value, err := k3sdata.Value(ctx, kv, SettingKey)
	if value != nil {
		err = since.UnmarshalText(value)
	}
	return since, err
}

// LoadCatalog reads the datastore's catalog.
func LoadCatalog(ctx context.Context, kv etcdserverpb.KVClient) (Catalog, error) {
	values, err := k3sdata.Values(ctx, kv, CatalogPrefix)
	if err != nil {
		return nil, err
	}
	c := Catalog{}
	for _, value := range values {
		if err := c.AddJSON(value); err != nil {
			return nil, fmt.Errorf("read a key below %s: %w", CatalogPrefix, err)
		}
	}
	return c, nil
}

// BackedUpClaims returns the UIDs of the claims that have a backup.
func BackedUpClaims(ctx context.Context, kv etcdserverpb.KVClient) (map[string]bool, error) {
	catalog, err := LoadCatalog(ctx, kv)
	if err != nil {
		return nil, err
	}

	backedUp := map[string]bool{}
	for uid, entry := range catalog {
		backedUp[uid] = entry.Last != nil
	}
	return backedUp, nil
}

// AddJSON is Add for a stored entry.
func (c Catalog) AddJSON(value []byte) error {
	var e Entry
	if err := json.Unmarshal(value, &e); err != nil {
		return err
	}
	c.Add(e)
	return nil
}

// Publish merges an entry into the datastore's catalog, and replaces the Outcome there.
func Publish(ctx context.Context, kv etcdserverpb.KVClient, e Entry) error {
	return publish(ctx, kv, e, math.MaxInt64)
}

// publish returns ErrTakenOver if the stored entry's generation is above maxGeneration.
func publish(ctx context.Context, kv etcdserverpb.KVClient, e Entry, maxGeneration int64) error {
	return k3sdata.Update(ctx, kv, CatalogPrefix+e.UID, func(old []byte) ([]byte, error) {
		var stored Entry
		if old != nil {
			if err := json.Unmarshal(old, &stored); err != nil {
				return nil, fmt.Errorf("read %s: %w", CatalogPrefix+e.UID, err)
			}
		}
		if stored.Source.Generation > maxGeneration {
			return nil, ErrTakenOver
		}

		merged := e
		merged.Merge(stored)
		merged.Outcome = e.Outcome
		return json.Marshal(merged)
	})
}
