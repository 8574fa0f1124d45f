package k3sdata

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/scrypt"

	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

// selfSigned returns a certificate that serves as a CA, and as one that this CA has issued.
func selfSigned(t *testing.T) string {
	public, private, err := ed25519.GenerateKey(nil)
	k3stest.Must(t, err)
	template := &x509.Certificate{IsCA: true, BasicConstraintsValid: true, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	k3stest.Must(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func withData(item, value string) []byte { return k3stest.Object(nil, k3stest.Pair(2, item, value)) }

func TestDiagnose_RepairsEachCase(t *testing.T) {
	const server, config = k3stest.ServerDir, k3sconfig.DefaultFile
	const serving, password = systemSecretPrefix + "k3s-serving", systemSecretPrefix + "node1.node-password.k3s"
	kv, ca, otherCA := k3stest.Datastore(t), selfSigned(t), selfSigned(t)
	hash, err := scrypt.Key([]byte("mine"), []byte{1, 2}, 1<<4, 8, 1, 64)
	k3stest.Must(t, err)
	bootstrapKey, sealed := k3stest.Bootstrap(t, "old",
		map[string]string{"ServerCA": ca, "PasswdFile": k3stest.Passwords("old", "agents"), "Future": "x"})
	healthyKeys := map[string][]byte{
		bootstrapKey: sealed, rootCAKey: withData("ca.crt", ca), serving: withData("tls.crt", ca),
		password: withData("hash", "$1:0102:4:8:1:"+base64.RawStdEncoding.EncodeToString(hash)),
	}
	const rightConfig = "node-name: node1\ntoken: K10abc::server:old\nagent-token: agents\n"
	healthyFiles := map[string]string{
		config: rightConfig, nodePasswordFile: "mine\n", server + ServerCAFile: ca,
		server + passwordsFile: k3stest.Passwords("old", "agents"), server + servingCacheFile: "{}",
	}
	startedOnce := map[string]string{
		config: "node-name: node1\ntoken: new\n", nodePasswordFile: "another\n", server + ServerCAFile: otherCA,
		server + passwordsFile: k3stest.Passwords("new", "new"),
	}
	for name, c := range map[string]struct {
		files       map[string]string
		keys        map[string][]byte
		token       string
		err         error
		wrongTokens bool
		problem     string
		removed     []string
	}{
		"healthy":                     {},
		"encrypted Secrets":           {keys: map[string][]byte{serving: []byte("k8s:enc:"), password: []byte("k8s:enc:")}},
		"a starting server":           {keys: map[string][]byte{bootstrapKey: {}}},
		"started once, without token": {files: startedOnce, err: ErrWrongToken},
		"started once": {files: startedOnce, token: "old", wrongTokens: true, problem: "newer than datastore",
			removed: []string{passwordsFile, servingCacheFile, ServerCAFile, password}},
		"started once, encrypted Secret": {files: startedOnce, token: "old", wrongTokens: true,
			keys:    map[string][]byte{serving: []byte("k8s:enc:")},
			removed: []string{passwordsFile, servingCacheFile, ServerCAFile, password, serving}},
		"another agent token": {files: map[string]string{config: "node-name: node1\ntoken: old\n"},
			wrongTokens: true, problem: "agent-token"},
		"a pasted token": {files: map[string]string{config: "token: new\n", server + "token": "K10a::server:old\n"},
			wrongTokens: true, problem: "token is not the one"},
		"the token is gone": {files: map[string]string{config: "token: new\n"}, problem: "has the cluster's CA",
			removed: []string{bootstrapKey}},
		"a key that is only on this disk": {files: map[string]string{server + encryptionFile: `{"secret": "a"}`},
			problem: "is not in the datastore", removed: []string{bootstrapKey}},
		"encryption without a key": {files: map[string]string{server + encryptionFile: `{"identity": {}}`}},
		"a new machine":            {files: map[string]string{nodePasswordFile: ""}, removed: []string{password}},
		"a certificate from the discarded CA": {keys: map[string][]byte{serving: withData("tls.crt", otherCA)},
			removed: []string{serving}},
		"the operator's certificate": {keys: map[string][]byte{serving: k3stest.Object(
			k3stest.Pair(12, staticAnnotation, "true"), k3stest.Pair(2, "tls.crt", otherCA))}},
	} {
		t.Run(name, func(t *testing.T) {
			root, aside, keys := t.TempDir(), t.TempDir(), maps.Clone(healthyKeys)
			maps.Copy(keys, c.keys)
			k3stest.Store(t, kv, keys)
			k3stest.WriteFiles(t, root, healthyFiles)
			k3stest.WriteFiles(t, root, c.files)
			diagnose := func() (*Diagnosis, error) {
				k, err := k3sconfig.Inspect(root)
				k3stest.Must(t, err)
				return Diagnose(t.Context(), kv, k, c.token)
			}
			d, err := diagnose()
			if !errors.Is(err, c.err) {
				t.Fatalf("got %v, want %v", err, c.err)
			} else if err != nil {
				return
			}
			if d.WrongTokens != c.wrongTokens || !strings.Contains(fmt.Sprint(d.Problems()), c.problem) ||
				c.wrongTokens && d.Tokens != (k3sconfig.Tokens{Server: "old", Agent: "agents"}) {
				t.Errorf("got %+v", d)
			}
			k3stest.Must(t, d.Repair(t.Context(), kv, aside))
			var removed []string
			for _, name := range []string{passwordsFile, servingCacheFile, ServerCAFile} {
				if _, err := os.Stat(filepath.Join(root, server, name)); err != nil {
					removed = append(removed, name)
				}
			}
			for _, key := range []string{password, serving, bootstrapKey} {
				if _, ok := k3stest.Keys(t, kv)[key]; !ok {
					removed = append(removed, key)
				}
			}
			kept, _ := filepath.Glob(aside + "/*/*")
			if !slices.Equal(removed, c.removed) || len(kept) != len(removed) {
				t.Errorf("removed %v and kept %v, want %v", removed, kept, c.removed)
			}
			k3stest.WriteFiles(t, root, map[string]string{config: rightConfig})
			if d, err := diagnose(); err != nil || len(d.Problems()) > 0 {
				t.Errorf("after the repair: %+v, %v", d, err)
			}
		})
	}
}

// k3s would generate what is missing, and store another CA than the cluster's.
func TestDiagnose_KeepsBootstrapDataUnlessAllFilesAreHere(t *testing.T) {
	kv, root := k3stest.Datastore(t), t.TempDir()
	key, sealed := k3stest.Bootstrap(t, "old", map[string]string{"ServerCAKey": "key"})
	k3stest.Store(t, kv, map[string][]byte{key: sealed, nodesPrefix + "node2": serverWith(`["--secrets-encryption"]`)})
	k3stest.WriteFiles(t, root, map[string]string{
		k3sconfig.DefaultFile: "token: old", k3stest.ServerDir + encryptionFile: `{"secret": "a"}`,
	})
	k, err := k3sconfig.Inspect(root)
	k3stest.Must(t, err)
	d, err := Diagnose(t.Context(), kv, k)
	k3stest.Must(t, err)
	k3stest.Must(t, d.Repair(t.Context(), kv, t.TempDir()))
	if !d.UnsharedKey || !slices.Equal(d.OwnKeysOn, []string{"node2"}) || k3stest.Keys(t, kv)[key] == nil {
		t.Errorf("got %+v", d)
	}
}

// "k3s secrets-encrypt enable" stores a configuration without a key, and "rotate-keys" stores one with a key.
func TestBootstrap_LacksOnlyAKeyThatK3sDidNotStore(t *testing.T) {
	const (
		noKey   = `{"resources": ["secrets"], "providers": [{"identity": {}}]}`
		withKey = `{"resources": ["secrets"], "providers": [{"aescbc": {"keys": [{"secret": "a"}]}}]}`
	)
	for name, c := range map[string]struct {
		stored, onDisk string
		lacks          bool
	}{
		"after enable":                    {noKey, noKey, false},
		"after rotate-keys":               {withKey, withKey, false},
		"before the other server's start": {withKey, noKey, false},
		"only the option was added":       {"", withKey, true},
	} {
		dir := t.TempDir()
		k3stest.WriteFiles(t, dir, map[string]string{encryptionFile: c.onDisk})
		_, sealed := k3stest.Bootstrap(t, "old", map[string]string{"EncryptionConfig": c.stored})
		b, err := openBootstrap(sealed, "old")
		k3stest.Must(t, err)

		if lacks, _, err := b.lacksKeyIn(dir); lacks != c.lacks || err != nil {
			t.Errorf("%s: lacksKeyIn() = %t, %v; want %t", name, lacks, err, c.lacks)
		}
	}
}

func TestWithoutEtcdMarks_KeepsEverythingElse(t *testing.T) {
	status := k3stest.Field(3, k3stest.Pair(5, "Hostname", "node1"), k3stest.Pair(5, "InternalIP", "192.168.1.10"))
	meta := slices.Concat(k3stest.Field(1, []byte("node1")), []byte{7 << 3, 3}, // the name and the generation
		k3stest.Pair(11, "node-role.kubernetes.io/control-plane", "true"), k3stest.Pair(12, "k3s.io/hostname", "node1"),
		k3stest.Field(14, []byte("wrangler.cattle.io/node")))
	want := k3stest.Object(meta, status)
	marked := k3stest.Object(slices.Concat(k3stest.Pair(11, "node-role.kubernetes.io/etcd", "true"), meta,
		k3stest.Pair(12, "etcd.k3s.cattle.io/node-name", "node1-1"),
		k3stest.Field(14, []byte("wrangler.cattle.io/managed-etcd-controller"))), status)
	if got := withoutEtcdMarks(marked); !bytes.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, same := range [][]byte{want, marked[:len(marked)/2], []byte("k8s:enc:aescbc"), []byte("{}")} {
		if got := withoutEtcdMarks(same); !bytes.Equal(got, same) {
			t.Errorf("%q became %q", same, got)
		}
	}
	var c Cluster
	c.Add(nodesPrefix+"node1", want, 1)
	if n := c.Nodes[0]; n.Name != "node1" || !n.Server || !slices.Equal(n.Addresses, []string{"192.168.1.10"}) {
		t.Errorf("got %+v", n)
	}
}
