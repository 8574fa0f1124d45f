package k3sdata

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"kineshim/internal/fsutil"
	"kineshim/k3s/k3sconfig"
)

// Diagnosis lists what keeps a k3s server from working with the data in a datastore.
type Diagnosis struct {
	// Tokens are those that k3s needs. WrongTokens means that it is configured with others.
	Tokens      k3sconfig.Tokens
	WrongTokens bool
	// LostToken means that no known token decrypts the bootstrap data, but that this server has the
	// cluster's CA. If the entry is deleted, k3s stores its files again.
	LostToken bool
	// NeedsEncryption means that k3s lacks secrets-encryption, which the data was written with.
	NeedsEncryption bool
	// UnsharedKey means that the key for Secrets is only on this disk. If the entry is deleted, k3s stores it.
	// OwnKeysOn are the other servers that may have generated another one, which they would then lose.
	UnsharedKey bool
	OwnKeysOn   []string
	// StaleAddress means that k3s exits, because its Node has an address that this machine lacks.
	StaleAddress bool
	// Unknown is Bootstrap.Unknown: the files and Secrets weren't compared.
	Unknown bool

	server k3sconfig.Server
	// files must leave the server directory, and keys the datastore.
	files []string
	keys  []*mvccpb.KeyValue
	// etcdNodes have embedded etcd's finalizer or role.
	etcdNodes []Node
	problems  []string
}

// Diagnose compares a server with its datastore. It tries the tokens before those that k3s has. It
// returns ErrWrongToken if only another token can help.
func Diagnose(ctx context.Context, kv etcdserverpb.KVClient, k k3sconfig.Server, tokens ...string) (
	*Diagnosis, error) {
	c, err := Read(ctx, kv)
	if err != nil {
		return nil, err
	}
	effective := k.EffectiveTokens()
	d := &Diagnosis{Tokens: effective, server: k}
	b, err := c.Bootstrap(append(tokens, effective.Server, k.Stored.Server)...)
	switch {
	case errors.Is(err, ErrWrongToken) && c.HasCAIn(k.ServerDir):
		d.LostToken, d.keys = true, slices.Collect(maps.Values(c.bootstrap))
		d.problem("%v, but this server has the cluster's CA", err)
	case err != nil:
		return nil, err
	case b != nil && b.Unknown:
		d.Unknown = true
		d.compareTokens(b)
	case b != nil:
		d.compareTokens(b)
		if err := cmp.Or(d.compareFiles(ctx, kv, k, b), d.findUnsharedKey(c, k, b)); err != nil {
			return nil, err
		}
	}
	var names []string
	for _, n := range c.Nodes {
		if !bytes.Equal(withoutEtcdMarks(n.stored.Value), n.stored.Value) {
			d.etcdNodes, names = append(d.etcdNodes, n), append(names, n.Name)
		}
	}
	if len(names) > 0 {
		d.problem("embedded etcd's finalizer, which blocks kubectl delete node, or its role is on %s", some(names))
	}
	moved, err := c.staleNode(k)
	if err != nil {
		return nil, err
	}
	if moved != nil {
		d.StaleAddress = true
		d.problem("k3s will exit with \"failed to find interface with specified node ip\", because the Node %s "+
			"has the address %s, and this machine doesn't", moved.Name, moved.Addresses[0])
	}
	return d, nil
}

func (d *Diagnosis) problem(format string, args ...any) {
	d.problems = append(d.problems, fmt.Sprintf(format, args...))
}

// shownNames limits a list in a message.
const shownNames = 3

func some(names []string) string {
	if len(names) > shownNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shownNames], ", "), len(names)-shownNames)
	}
	return strings.Join(names, ", ")
}

func (d *Diagnosis) compareTokens(b *Bootstrap) {
	needed := b.Tokens(d.Tokens)
	switch {
	case d.Tokens.Server != needed.Server:
		d.problem("k3s's token is not the one that its keys in the datastore are encrypted with")
	case d.Tokens.Agent != needed.Agent:
		d.problem("k3s's agent-token is not the one in the datastore")
	}
	d.WrongTokens, d.Tokens = d.Tokens != needed, needed
}

// compareFiles checks the files and the Secrets that depend on them.
func (d *Diagnosis) compareFiles(ctx context.Context, kv etcdserverpb.KVClient, k k3sconfig.Server,
	b *Bootstrap) error {
	d.NeedsEncryption = b.files[encryptionFile].Content != nil && !k.Enabled("secrets-encryption")

	newer, otherCA, err := b.conflicts(k.ServerDir)
	if err != nil {
		return err
	}
	if len(newer) > 0 {
		d.problem("k3s will exit with \"newer than datastore\", because of %s in %s", some(newer), k.ServerDir)
	}
	// The cache goes first: once the CA is gone, k3s fetches the right one, and hides the difference.
	if _, err := os.Stat(filepath.Join(k.ServerDir, servingCacheFile)); err == nil && otherCA {
		d.files = []string{servingCacheFile}
		d.problem("%s has a certificate from another CA", servingCacheFile)
	}
	d.files = append(d.files, newer...)

	password, err := os.ReadFile(filepath.Join(k.Root, nodePasswordFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	node, err := k.NodeName()
	if err != nil {
		return err
	}
	for _, s := range []struct {
		name, problem string
		check         func(value []byte) verdict
	}{
		{servingSecret, "has a certificate from another CA",
			func(v []byte) verdict { return checkServingSecret(v, b.files[ServerCAFile].Content) }},
		{node + nodePasswordSuffix, "is from another machine with this name",
			func(v []byte) verdict { return checkNodePassword(v, password) }},
	} {
		found, err := get(ctx, kv, systemSecretPrefix+s.name)
		if err != nil {
			return err
		}
		for _, e := range found {
			switch v := s.check(e.Value); {
			case v == stale:
				d.problem("the Secret kube-system/%s %s", s.name, s.problem)
			case v == unknown && len(d.files) > 0: // k3s recreates it
				d.problem("the Secret kube-system/%s may not match this server", s.name)
			default:
				continue
			}
			d.keys = append(d.keys, e)
		}
	}
	return nil
}

func (d *Diagnosis) findUnsharedKey(c *Cluster, k k3sconfig.Server, b *Bootstrap) error {
	lacks, storable, err := b.lacksKeyIn(k.ServerDir)
	if !lacks {
		return err
	}
	d.UnsharedKey = true
	d.problem("the key that encrypts Secrets, %s, is not in the datastore: the other server can't read them, "+
		"and a backup can't restore them", encryptionFile)
	if storable { // otherwise after this repair, when k3s has fetched its other files
		// The key's file is what must be kept, even if it is newer than one without a key.
		d.files = slices.DeleteFunc(d.files, func(name string) bool { return strings.HasPrefix(name, "cred/encryption-") })
		d.keys = slices.AppendSeq(d.keys, maps.Values(c.bootstrap))
	}
	others, _, err := c.otherServers(k)
	for _, n := range others {
		if n.Flags.Shared("secrets-encryption") == "true" {
			d.OwnKeysOn = append(d.OwnKeysOn, n.Name)
		}
	}
	return err
}

// Problems describes what Repair and the right tokens would fix.
func (d *Diagnosis) Problems() []string { return d.problems }

// BlocksStart reports whether k3s's tokens or files make it exit at its next start, or the one after it.
func (d *Diagnosis) BlocksStart() bool { return d.WrongTokens || d.LostToken || len(d.files) > 0 }

// NeedsRestart reports whether k3s must be stopped for the repair. Otherwise only Nodes change.
func (d *Diagnosis) NeedsRestart() bool { return d.BlocksStart() || len(d.keys) > 0 }

// Repair fixes everything but the tokens. It moves what it removes into the directory aside. If it
// is interrupted, a new diagnosis finds the rest.
func (d *Diagnosis) Repair(ctx context.Context, kv etcdserverpb.KVClient, aside string) error {
	keep := func(name string, content []byte) error {
		path := filepath.Join(aside, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		return fsutil.WriteDurably(path, content, 0o600)
	}
	for _, n := range d.etcdNodes {
		if err := replace(ctx, kv, n.stored, withoutEtcdMarks(n.stored.Value)); err != nil {
			return err
		}
	}
	if d.StaleAddress {
		if _, err := ClearStaleAddress(ctx, kv, d.server); err != nil {
			return err
		}
	}
	for _, e := range d.keys { // before the files, which make a Secret suspect
		err := keep(filepath.Join("keys", url.PathEscape(string(e.Key))), e.Value)
		if err == nil {
			err = replace(ctx, kv, e, nil)
		}
		if err != nil {
			return err
		}
	}
	for _, name := range d.files {
		path := filepath.Join(d.server.ServerDir, name)
		content, err := os.ReadFile(path)
		if err == nil {
			err = keep(name, content)
		}
		if err == nil {
			err = cmp.Or(os.Remove(path), fsutil.SyncDir(filepath.Dir(path)))
		}
		if err != nil {
			return fmt.Errorf("move %s aside: %w", path, err)
		}
	}
	return nil
}
