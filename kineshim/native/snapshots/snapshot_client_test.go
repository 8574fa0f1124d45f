package snapshots_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"kineshim/kineshim/native"
	"kineshim/kineshim/snapshot/etcddb"
	"kineshim/testkit/enginehost"
	"kineshim/testkit/pgtest"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// This mimics etcdctl snapshot save, which rejects a stream without a checksum at its end.
func TestSnapshot_WithEtcdClient(t *testing.T) {
	pgtest.Require(t)
	h, err := enginehost.Start(enginehost.Options{Engine: native.Factory(native.Config{})})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{h.Address()}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, key := range []string{"a", "b", "c"} {
		if _, err := c.Put(t.Context(), key, string(make([]byte, 300_000))); err != nil {
			t.Fatal(err)
		}
	}
	r, err := c.SnapshotWithVersion(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer r.Snapshot.Close()
	b, err := io.ReadAll(r.Snapshot)
	if err != nil || len(b)%512 != 32 || r.Version != "3.7.0" || r.Header.Revision != 4 {
		t.Fatalf("%d bytes, version %q, %v, %v", len(b), r.Version, r.Header, err)
	}
	path := filepath.Join(t.TempDir(), "snap")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := etcddb.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if f.Header.Keys != 3 || f.Header.Revision != 4 || f.Copied {
		t.Errorf("%+v", f.Header)
	}
}
