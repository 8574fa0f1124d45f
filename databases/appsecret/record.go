package appsecret

import (
	"context"
	"path"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"

	"kineshim/k3s/k3sdata"
)

// recordPrefix is followed by the namespace and name of a Secret that root has written. Anyone in a
// namespace can forge Annotation, but only root can write this key. It is restored with the Secret.
const recordPrefix = "/kineshim/databases/secrets/"

func recordKey(s *core.Secret) string { return recordPrefix + path.Join(s.Namespace, s.Name) }

// recordOf has the UID, so that it doesn't vouch for another Secret with the name of a deleted one.
func recordOf(s *core.Secret, database string) string { return database + " " + string(s.UID) }

func record(ctx context.Context, kv etcdserverpb.KVClient, s *core.Secret, database string) error {
	return k3sdata.Set(ctx, kv, recordKey(s), []byte(recordOf(s, database)))
}

func isRecorded(ctx context.Context, kv etcdserverpb.KVClient, s *core.Secret, database string) (bool, error) {
	value, err := k3sdata.Value(ctx, kv, recordKey(s))
	return string(value) == recordOf(s, database), err
}
