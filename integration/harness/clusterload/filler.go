package clusterload

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Filler creates numbered keys without values.
type Filler struct {
	Prefix string
	// Count is how many it has created.
	Count int
}

// Add creates n more keys, in transactions of up to 100. It stops at the first error.
func (f *Filler) Add(ctx context.Context, kv clientv3.KV, n int) error {
	for end := f.Count + n; f.Count < end; {
		var puts []clientv3.Op
		for i := f.Count; i < min(f.Count+100, end); i++ {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s%07d", f.Prefix, i), ""))
		}
		if _, err := kv.Txn(ctx).Then(puts...).Commit(); err != nil {
			return err
		}
		f.Count += len(puts)
	}
	return nil
}
