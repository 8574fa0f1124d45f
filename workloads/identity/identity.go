// Package identity manages the service account with which kineshim uses Kubernetes.
//
// Its token is stored in the datastore. So both servers have it, and a restored snapshot has the
// token that matches its service account. Whoever can read it there can read every Secret anyway.
package identity

import (
	"context"
	"encoding/json"
	"errors"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/client-go/rest"

	"kineshim/k3s/k3sdata"
	"kineshim/workloads/kube"
)

// Key is where the datastore has the identity, as JSON.
const Key = "/kineshim/workloads/identity"

// Identity is a stored format.
type Identity struct {
	// Server is the URL of each server's own API server.
	Server string `json:"server"`
	CA     string `json:"ca"`
	Token  string `json:"token"`
}

// Decode parses the JSON form.
func Decode(encoded []byte) (id Identity, err error) {
	if json.Unmarshal(encoded, &id) != nil || id.Server == "" || id.Token == "" { // the error could quote the token
		return Identity{}, errors.New("the identity in " + Key + " is damaged: run shimctl workloads enable")
	}
	return id, nil
}

// Client returns a client that uses the identity.
func (id Identity) Client() (*kube.Client, error) {
	return kube.New(&rest.Config{
		Host: id.Server, BearerToken: id.Token, CAData: []byte(id.CA),
	})
}

// Load returns the stored JSON; nil if there is none.
func Load(ctx context.Context, kv etcdserverpb.KVClient) ([]byte, error) {
	return k3sdata.Value(ctx, kv, Key)
}

// Store replaces the stored JSON. nil removes it.
func Store(ctx context.Context, kv etcdserverpb.KVClient, encoded []byte) error {
	return k3sdata.Set(ctx, kv, Key, encoded)
}
