package images

import (
	"context"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/k3s/k3sdata"
	"kineshim/workloads/identity"
)

// SettingKey exists while images are pulled. It isn't in a YAML file, where older releases would reject it.
const SettingKey = "/kineshim/workloads/images"

// Enabled reports whether both the setting and moving pods are on.
func Enabled(ctx context.Context, kv etcdserverpb.KVClient) (bool, error) {
	value, err := k3sdata.Value(ctx, kv, SettingKey)
	if value == nil {
		return false, err
	}
	id, err := identity.Load(ctx, kv)
	return id != nil, err
}

// Enable makes both servers pull images.
func Enable(ctx context.Context, kv etcdserverpb.KVClient) error {
	return k3sdata.Set(ctx, kv, SettingKey, []byte("on"))
}

// Disable undoes Enable.
func Disable(ctx context.Context, kv etcdserverpb.KVClient) error {
	return k3sdata.Set(ctx, kv, SettingKey, nil)
}
