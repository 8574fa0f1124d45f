package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/testkit/wait"
)

// sharedFiles are the files that all servers must have in common, by their names in the datastore.
var sharedFiles = map[string]string{
	"ServerCA": "tls/server-ca.crt", "ServerCAKey": "tls/server-ca.key",
	"ClientCA": "tls/client-ca.crt", "ClientCAKey": "tls/client-ca.key",
	"RequestHeaderCA": "tls/request-header-ca.crt", "RequestHeaderCAKey": "tls/request-header-ca.key",
	"ETCDServerCA": "tls/etcd/server-ca.crt", "ETCDServerCAKey": "tls/etcd/server-ca.key",
	"ETCDPeerCA": "tls/etcd/peer-ca.crt", "ETCDPeerCAKey": "tls/etcd/peer-ca.key",
	"ServiceKey": "tls/service.key", "PasswdFile": "cred/passwd", "IPSECKey": "cred/ipsec.psk",
	"EncryptionConfig": encryptionFile,
}

type storedFile struct {
	Timestamp time.Time
	Content   []byte
}

const (
	// An empty value is another server's lock. It is polled for, and broken at the last try.
	lockPoll, lockTries = 5 * time.Second, 5
	// clockSkewSeconds is how much newer a file must be to count as newer.
	clockSkewSeconds = 3
)

// bootstrap makes the shared files and the datastore agree.
func (s *server) bootstrap(ctx context.Context, d datastore) error {
	configured, err := s.config.secret("token")
	if err != nil {
		return err
	}
	stored, _ := os.ReadFile(s.path("token")) // missing at the first start
	token := password(cmp.Or(configured, strings.TrimSpace(string(stored)), strings.ToLower(rand.Text())))
	key := fmt.Sprintf("/bootstrap/%.6x", sha256.Sum256([]byte(token)))
	sealed, lockRevision, err := loadOrLock(ctx, d, key)
	if err == nil && sealed != nil {
		err = s.reconcile(token, sealed)
	}
	if err == nil {
		err = s.createSharedFiles(token)
	}
	if err != nil || sealed != nil {
		return err
	}
	if sealed, err = s.seal(token); err != nil {
		return err
	}
	_, err = d.ifUnchanged(ctx, lockRevision, clientv3.OpPut(key, string(sealed)))
	return err
}

// password strips the CA's hash and the user from a token like K10HASH::server:PASSWORD.
func password(token string) string {
	if _, credentials, ok := strings.Cut(token, "::"); ok && strings.HasPrefix(token, "K10") {
		_, token, _ = strings.Cut(credentials, ":")
	}
	return token
}

// loadOrLock returns the stored data or, if there is none, the revision of this server's lock.
func loadOrLock(ctx context.Context, d datastore, key string) (sealed []byte, lockRevision int64, err error) {
	for tries, locked := 0, false; ; {
		all, err := d.list(ctx, "/bootstrap")
		if err != nil {
			return nil, 0, fmt.Errorf("failed to get bootstrap data: %w", err)
		}
		if len(all.Kvs) == 0 {
			if locked, err = d.ifUnchanged(ctx, 0, clientv3.OpPut(key, "")); err != nil {
				return nil, 0, err
			}
			continue
		}
		own := all.Kvs[0]
		for _, kv := range all.Kvs {
			if string(kv.Key) == key {
				own = kv
			}
		}
		switch tries++; {
		case string(own.Key) != key:
			return nil, 0, errors.New("bootstrap data already found and encrypted with different token")
		case len(own.Value) > 0:
			return own.Value, 0, nil
		case locked:
			return nil, own.ModRevision, nil
		case tries%lockTries == 0:
			log.Print("Bootstrap key lock timed out - deleting lock and retrying")
			if _, err := d.ifUnchanged(ctx, own.ModRevision, clientv3.OpDelete(key)); err != nil {
				return nil, 0, err
			}
		case !wait.For(ctx, lockPoll):
			return nil, 0, ctx.Err()
		}
	}
}

// reconcile writes the stored files, unless one on disk differs and is newer.
func (s *server) reconcile(token string, sealed []byte) error {
	files, err := unseal(token, sealed)
	if err != nil {
		return fmt.Errorf("failed to decrypt bootstrap data: %w", err)
	}
	var newer []string
	for name, file := range files {
		local, err := readStored(s.path(sharedFiles[name]))
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case bytes.Equal(local.Content, file.Content):
			delete(files, name)
		case local.Timestamp.Unix()-file.Timestamp.Unix() >= clockSkewSeconds:
			newer = append(newer, s.path(sharedFiles[name]))
		}
	}
	if slices.Sort(newer); len(newer) > 0 {
		return fmt.Errorf("%s newer than datastore and could cause a cluster outage", strings.Join(newer, ", "))
	}
	for name, file := range files {
		path := s.path(sharedFiles[name])
		if err := errors.Join(writeFile(path, file.Content), os.Chtimes(path, file.Timestamp, file.Timestamp)); err != nil {
			return err
		}
	}
	return nil
}

func readStored(path string) (f storedFile, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return f, err
	}
	f.Timestamp = info.ModTime()
	f.Content, err = os.ReadFile(path)
	return f, err
}

// writePasswords overwrites the files that contain the tokens, as k3s does at every start.
func (s *server) writePasswords(token string) error {
	agent, err := s.config.secret("agent-token")
	if err != nil {
		return err
	}
	ca, err := os.ReadFile(s.path("tls/server-ca.crt"))
	if err != nil {
		return err
	}
	agent = cmp.Or(password(agent), token)
	passwd := fmt.Appendf(nil, "%s,node,node,k3s:agent\n%s,server,server,k3s:server\n", agent, token)
	if old, _ := os.ReadFile(s.path("cred/passwd")); !bytes.Equal(old, passwd) { // missing at the first start
		err = writeFile(s.path("cred/passwd"), passwd)
	}
	full := func(user, password string) []byte {
		return fmt.Appendf(nil, "K10%x::%s:%s\n", sha256.Sum256(ca), user, password)
	}
	link := func(name string) error { return os.Symlink(s.path("token"), s.path(name)) }
	err = errors.Join(err, writeFile(s.path("token"), full("server", token)),
		os.RemoveAll(s.path("node-token")), link("node-token"), os.RemoveAll(s.path("agent-token")))
	if agent == token {
		return errors.Join(err, link("agent-token"))
	}
	return errors.Join(err, writeFile(s.path("agent-token"), full("node", agent)))
}

// seal encrypts the shared files: SALT:BASE64(NONCE CIPHERTEXT).
func (s *server) seal(token string) ([]byte, error) {
	files := map[string]storedFile{}
	for name, path := range sharedFiles {
		if path == encryptionFile && !exists(s.path(path)) {
			continue
		}
		var err error
		if files[name], err = readStored(s.path(path)); err != nil {
			return nil, err
		}
	}
	plain, err := json.Marshal(files)
	if err != nil {
		return nil, err
	}
	salt := fmt.Sprintf("%.8x", rand.Text())
	aead, err := cipherFor(token, salt)
	if err != nil {
		return nil, err
	}
	return base64.StdEncoding.AppendEncode([]byte(salt+":"), aead.Seal(nil, nil, plain, nil)), nil
}

func unseal(token string, sealed []byte) (files map[string]storedFile, err error) {
	salt, encoded, _ := strings.Cut(string(sealed), ":")
	aead, err := cipherFor(token, salt)
	if err != nil {
		return nil, err
	}
	data, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, err
	}
	if data, err = aead.Open(nil, nil, data, nil); err != nil {
		return nil, err
	}
	err = json.Unmarshal(data, &files)
	return files, err
}

func cipherFor(token, salt string) (cipher.AEAD, error) {
	key, err := pbkdf2.Key(sha1.New, token, []byte(salt), 4096, 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
