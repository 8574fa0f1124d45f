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
		encoded := object(one.Value)
		if encoded == nil {
			return nil, fmt.Errorf("decode %s: it is encrypted, or isn't protobuf", one.Key)
		}
		if err := P(&all[i]).Unmarshal(encoded); err != nil {
			return nil, fmt.Errorf("decode %s: %w", one.Key, err)
		}
	}
	return all, err
}
