package k3sdata

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Objects decodes the built-in objects below a prefix that ends with a slash.
func Objects[T any, P interface {
	*T
	Unmarshal([]byte) error
}](ctx context.Context, kv etcdserverpb.KVClient, prefix string) ([]T, error) {
	found, err := get(ctx, kv, prefix)
	all := make([]T, len(found))
	for i, one := range found {
		if err := checkReadable(string(one.Key), one.Value); err != nil {
			return nil, err
		}
		if err := P(&all[i]).Unmarshal(object(one.Value)); err != nil {
			return nil, fmt.Errorf("decode %s: %w", one.Key, err)
		}
	}
	return all, err
}
