// Package k3stest builds what k3s leaves in a datastore and on a server, for tests.
package k3stest

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"kineshim/kineshim/endpointtest"
	"kineshim/kineshim/native"
	"kineshim/testkit/enginehost"
	"kineshim/testkit/pgtest"
)

// ServerDir is k3s's server directory, below a test's root.
const ServerDir = "var/lib/rancher/k3s/server/"

// Must ends the test if there is an error.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Datastore starts an empty kineshim endpoint.
func Datastore(t *testing.T) etcdserverpb.KVClient {
	t.Helper()
	h, err := enginehost.Start(enginehost.Options{Engine: native.Factory(native.Config{}), PG: pgtest.New(t)})
	Must(t, err)
	t.Cleanup(func() { Must(t, h.Close()) })
	return etcdserverpb.NewKVClient(endpointtest.Dial(t, h.Address()))
}

// Store replaces all keys.
func Store(t *testing.T, kv etcdserverpb.KVClient, keys map[string][]byte) {
	t.Helper()
	_, err := kv.DeleteRange(t.Context(), &etcdserverpb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	Must(t, err)
	for key, value := range keys {
		_, err := kv.Put(t.Context(), &etcdserverpb.PutRequest{Key: []byte(key), Value: value})
		Must(t, err)
	}
}

// Keys returns all keys.
func Keys(t *testing.T, kv etcdserverpb.KVClient) map[string][]byte {
	t.Helper()
	r, err := kv.Range(t.Context(), &etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	Must(t, err)
	keys := map[string][]byte{}
	for _, e := range r.Kvs {
		keys[string(e.Key)] = e.Value
	}
	return keys
}

// WriteFiles writes files below root.
func WriteFiles(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(root, name)
		Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		Must(t, os.WriteFile(path, []byte(text), 0o600))
	}
}

// Field encodes a protobuf field that is a string or a message.
func Field(number protowire.Number, content ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), slices.Concat(content...))
}

// Pair encodes a map's entry, or a Node's address.
func Pair(number protowire.Number, key, value string) []byte {
	return Field(number, Field(1, []byte(key)), Field(2, []byte(value)))
}

// Object encodes an object as the API server stores it, from the fields of its metadata and its
// other fields.
func Object(metadata []byte, fields ...[]byte) []byte {
	return slices.Concat([]byte("k8s\x00"), Field(1, Field(1, []byte("v1"))),
		Field(2, Field(1, metadata), slices.Concat(fields...)), Field(3), Field(4))
}

// Passwords returns the content of cred/passwd.
func Passwords(server, agent string) string {
	return agent + ",node,node,k3s:agent\n" + server + ",server,server,k3s:server\n"
}

// Bootstrap returns the key and the value under which k3s stored files, by their names in the
// datastore, a day ago.
func Bootstrap(t *testing.T, token string, files map[string]string) (string, []byte) {
	t.Helper()
	stored := map[string]any{}
	for name, content := range files {
		stored[name] = map[string]any{"Timestamp": time.Now().Add(-24 * time.Hour), "Content": []byte(content)}
	}
	plain, err := json.Marshal(stored)
	Must(t, err)
	hash := sha256.Sum256([]byte(token))
	return "/bootstrap/" + hex.EncodeToString(hash[:])[:12], Seal(t, token, string(plain))
}

// Seal encrypts the content of the bootstrap data.
func Seal(t *testing.T, token, plain string) []byte {
	t.Helper()
	salt, nonce := rand.Text()[:16], []byte(rand.Text()[:12])
	key, err := pbkdf2.Key(sha1.New, token, []byte(salt), 4096, 32)
	Must(t, err)
	block, err := aes.NewCipher(key)
	Must(t, err)
	gcm, err := cipher.NewGCM(block)
	Must(t, err)
	sealed := gcm.Seal(slices.Clone(nonce), nonce, []byte(plain), nil)
	return []byte(salt + ":" + base64.StdEncoding.EncodeToString(sealed))
}

// NodeAt returns a Node with a role, such as control-plane, whose kubelet reports a version.
func NodeAt(role, version string) []byte {
	status := Field(3, Field(7, Field(7, []byte(version))))
	return Object(Pair(11, "node-role.kubernetes.io/"+role, "true"), status)
}
