package k3sdata

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"kineshim/k3s/k3sconfig"
)

// Keys in the datastore.
const (
	systemNamespaceKey = "/registry/namespaces/kube-system"
	rootCAKey          = "/registry/configmaps/kube-system/kube-root-ca.crt"
	nodesPrefix        = "/registry/minions/"
	systemSecretPrefix = "/registry/secrets/kube-system/"
	apiServersPrefix   = "/registry/masterleases/"
)

// requestTimeout limits a request. It is longer than a node waits for a primary during a failover.
const requestTimeout = 30 * time.Second

// serverRoles are the labels of which every k3s server's Node has at least one.
var serverRoles = []string{"node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master", etcdRoleLabel}

// Cluster is what identifies the Kubernetes cluster in a datastore. The zero value is an empty one.
type Cluster struct {
	// UID is that of the namespace kube-system, which lasts as long as the cluster.
	UID   string
	Nodes []Node
	// Unreadable is why kube-system or a Node can't be decoded. UID may then be empty although there is a
	// cluster, and a Node may be a server without saying so.
	Unreadable error

	bootstrap map[string]*mvccpb.KeyValue
	rootCA    string
}

// Node is a Kubernetes Node.
type Node struct {
	Name   string
	Server bool
	// Addresses has the internal ones first.
	Addresses []string
	// Flags are those with which its k3s last started; nil: unknown.
	Flags k3sconfig.Flags

	stored *mvccpb.KeyValue
}

// Add inspects one key of the datastore.
func (c *Cluster) Add(key string, value []byte, modRevision int64) {
	keep := func() *mvccpb.KeyValue {
		return &mvccpb.KeyValue{Key: []byte(key), Value: bytes.Clone(value), ModRevision: modRevision}
	}
	switch {
	case key == systemNamespaceKey:
		c.Unreadable = cmp.Or(c.Unreadable, checkReadable(key, value))
		c.UID = string(object(value).first(objectMetadata).first(metaUID))
	case key == rootCAKey:
		c.rootCA = dataOf(value, "ca.crt")
	case strings.HasPrefix(key, bootstrapPrefix):
		if c.bootstrap == nil {
			c.bootstrap = map[string]*mvccpb.KeyValue{}
		}
		c.bootstrap[key] = keep()
	case strings.HasPrefix(key, nodesPrefix):
		c.Unreadable = cmp.Or(c.Unreadable, checkReadable(key, value))
		labels := object(value).first(objectMetadata).entries(metaLabels)
		addresses := object(value).first(nodeStatus).entries(statusAddresses)
		c.Nodes = append(c.Nodes, Node{
			Name: strings.TrimPrefix(key, nodesPrefix), stored: keep(), Flags: flagsOf(value),
			Server:    slices.ContainsFunc(serverRoles, func(role string) bool { return labels[role] != nil }),
			Addresses: slices.Concat(addresses["InternalIP"], addresses["ExternalIP"]),
		})
	}
}

// Read returns the cluster in a running datastore.
func Read(ctx context.Context, kv etcdserverpb.KVClient) (*Cluster, error) {
	c := &Cluster{}
	for _, key := range []string{systemNamespaceKey, rootCAKey, bootstrapPrefix, nodesPrefix} {
		found, err := get(ctx, kv, key)
		if err != nil {
			return nil, err
		}
		for _, e := range found {
			c.Add(string(e.Key), e.Value, e.ModRevision)
		}
	}
	return c, nil
}

// Exists reports whether the datastore has a Kubernetes cluster, even an unreadable one.
func (c *Cluster) Exists() bool { return c.UID != "" || c.Unreadable != nil }

// HasCAIn reports whether a server directory has the CA that this cluster's pods trust. That shows
// whose files they are, even if the bootstrap data can't be decrypted.
func (c *Cluster) HasCAIn(serverDir string) bool {
	ca, err := os.ReadFile(filepath.Join(serverDir, ServerCAFile))
	text := strings.TrimSpace(string(ca))
	return err == nil && text != "" && strings.Contains(c.rootCA, text)
}

// UnreadyNodes returns the names of the Nodes that aren't known to be ready.
func UnreadyNodes(ctx context.Context, kv etcdserverpb.KVClient) (names []string, err error) {
	found, err := get(ctx, kv, nodesPrefix)
	for _, e := range found {
		conditions := object(e.Value).first(nodeStatus).entries(statusConditions)
		if !slices.Contains(conditions["Ready"], "True") {
			names = append(names, strings.TrimPrefix(string(e.Key), nodesPrefix))
		}
	}
	return names, err
}

// APIServers returns the revision at which each API server has last announced itself, by its
// address. A running one does that every 10 seconds, and its key expires after 15.
func APIServers(ctx context.Context, kv etcdserverpb.KVClient) (map[string]int64, error) {
	found, err := get(ctx, kv, apiServersPrefix)
	revisions := map[string]int64{}
	for _, e := range found {
		revisions[strings.TrimPrefix(string(e.Key), apiServersPrefix)] = e.ModRevision
	}
	return revisions, err
}

// APIServerKey is where the API server with this address announces itself.
func APIServerKey(address string) string { return apiServersPrefix + address }

// Value returns the value of a key; nil if there is none.
func Value(ctx context.Context, kv etcdserverpb.KVClient, key string) ([]byte, error) {
	found, err := get(ctx, kv, key)
	if len(found) == 0 {
		return nil, err
	}
	return found[0].Value, nil
}

// Set gives a key a value, or deletes it if that is nil.
func Set(ctx context.Context, kv etcdserverpb.KVClient, key string, value []byte) error {
	switch found, err := get(ctx, kv, key); {
	case len(found) > 0:
		return replace(ctx, kv, found[0], value)
	case err != nil || value == nil:
		return err
	}
	return replace(ctx, kv, &mvccpb.KeyValue{Key: []byte(key)}, value)
}

// Values returns the values of the keys below a prefix, which ends with a slash.
func Values(ctx context.Context, kv etcdserverpb.KVClient, prefix string) (values [][]byte, err error) {
	found, err := get(ctx, kv, prefix)
	for _, one := range found {
		values = append(values, one.Value)
	}
	return values, err
}

// Update replaces a key's value with the result of change; nil stands for no key. It starts over if
// the key was written meanwhile.
func Update(ctx context.Context, kv etcdserverpb.KVClient, key string, change func([]byte) ([]byte, error)) error {
	const attempts = 5
	for attempt := 1; ; attempt++ {
		found, err := get(ctx, kv, key)
		if err != nil {
			return err
		}
		old := &mvccpb.KeyValue{Key: []byte(key)}
		if len(found) > 0 {
			old = found[0]
		}
		value, err := change(old.Value)
		if err != nil || string(value) == string(old.Value) {
			return err
		}
		if err := replace(ctx, kv, old, value); !errors.Is(err, errChanged) || attempt == attempts {
			return err
		}
	}
}

// Count returns the number of keys in a datastore, and its revision.
func Count(ctx context.Context, kv etcdserverpb.KVClient) (keys, revision int64, err error) {
	r, err := read(ctx, kv, &etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true})
	return r.GetCount(), r.GetHeader().GetRevision(), err
}

// get returns a key or, if it ends with a slash, all keys below it.
func get(ctx context.Context, kv etcdserverpb.KVClient, key string) ([]*mvccpb.KeyValue, error) {
	request := &etcdserverpb.RangeRequest{Key: []byte(key)}
	if dir, ok := strings.CutSuffix(key, "/"); ok {
		request.RangeEnd = append([]byte(dir), '/'+1)
	}
	r, err := read(ctx, kv, request)
	return r.GetKvs(), err
}

func read(ctx context.Context, kv etcdserverpb.KVClient, request *etcdserverpb.RangeRequest) (
	*etcdserverpb.RangeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r, err := kv.Range(ctx, request, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return nil, fmt.Errorf("read the datastore: %w; see shimctl status", err)
	}
	return r, nil
}

// errChanged means that a key was written after it had been read.
var errChanged = errors.New("it has just changed: run the command again")

// replace gives a key a new value, or deletes it if that is nil, unless it has changed since it was
// read. The transaction has the form that Kubernetes uses, which both engines accept.
func replace(ctx context.Context, kv etcdserverpb.KVClient, old *mvccpb.KeyValue, value []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	op := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{
		RequestPut: &etcdserverpb.PutRequest{Key: old.Key, Value: value}}}
	if value == nil {
		op.Request = &etcdserverpb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &etcdserverpb.DeleteRangeRequest{Key: old.Key}}
	}
	r, err := kv.Txn(ctx, &etcdserverpb.TxnRequest{
		Compare: []*etcdserverpb.Compare{{Key: old.Key, Target: etcdserverpb.Compare_MOD,
			TargetUnion: &etcdserverpb.Compare_ModRevision{ModRevision: old.ModRevision}}},
		Success: []*etcdserverpb.RequestOp{op},
		Failure: []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestRange{
			RequestRange: &etcdserverpb.RangeRequest{Key: old.Key}}}},
	})
	if err == nil && !r.GetSucceeded() {
		err = errChanged
	}
	if err != nil {
		return fmt.Errorf("update %s: %w", old.Key, err)
	}
	return nil
}
