// Package k3sdata reads what k3s keeps in its datastore, and compares it with a server's files.
//
// k3s stores its CAs, keys and passwords in one entry, the bootstrap data, encrypted with the server
// token. At every start it compares that entry with the files in its server directory, and exits if
// it can't decrypt the entry, or if a file differs and is newer.
package k3sdata

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"kineshim/k3s/k3sconfig"
)

// Files in k3s's server directory.
const (
	ServerCAFile   = "tls/server-ca.crt"
	passwordsFile  = "cred/passwd"
	encryptionFile = "cred/encryption-config.json"
	// servingCacheFile caches the certificate of port 6443. k3s uses it even if its CA is gone.
	servingCacheFile = "tls/dynamic-cert.json"
)

// bootstrapFiles maps the names in the bootstrap data to files in the server directory.
var bootstrapFiles = map[string]string{
	"ServerCA": ServerCAFile, "ServerCAKey": "tls/server-ca.key",
	"ClientCA": "tls/client-ca.crt", "ClientCAKey": "tls/client-ca.key",
	"RequestHeaderCA": "tls/request-header-ca.crt", "RequestHeaderCAKey": "tls/request-header-ca.key",
	"ETCDServerCA": "tls/etcd/server-ca.crt", "ETCDServerCAKey": "tls/etcd/server-ca.key",
	"ETCDPeerCA": "tls/etcd/peer-ca.crt", "ETCDPeerCAKey": "tls/etcd/peer-ca.key",
	"ServiceKey": "tls/service.key", "PasswdFile": passwordsFile, "IPSECKey": "cred/ipsec.psk",
	"EncryptionConfig": encryptionFile, "EncryptionHash": "cred/encryption-state.json",
}

// k3s's parameters.
const (
	bootstrapPrefix = "/bootstrap/"
	keyHashBytes    = 6
	kdfIterations   = 4096
	aesKeyBytes     = 32
	// newerBySeconds is how much later a file must have been modified to count as newer.
	newerBySeconds = 3
)

// ErrWrongToken means that the bootstrap data belongs to none of the known tokens.
var ErrWrongToken = errors.New("k3s's keys in the datastore are encrypted with a different token")

// errUnknownFormat means that the bootstrap data may be intact, but isn't in a form that we know.
var errUnknownFormat = errors.New("unknown format")

// UnknownFormat explains Bootstrap.Unknown to the operator.
const UnknownFormat = "k3s's keys in the datastore have a format that this version of kineshim doesn't know, " +
	"so they can't be compared with k3s's files"

// Bootstrap is what we can read of the bootstrap data. Its format is private to k3s, and may change
// with any release. So whatever we don't recognize is unknown, and never a reason to refuse or repair.
type Bootstrap struct {
	// ServerToken is the token that the entry is named after; "" if its name has an unknown form.
	ServerToken string
	// Unknown means that the content has an unknown format.
	Unknown bool

	// files are by their path in the server directory.
	files map[string]storedFile
	// hasKey means that some entry, even an unknown one, has a key for Secrets.
	hasKey bool
}

// Tokens returns those that every server must be configured with. With another agent token, k3s
// would rewrite cred/passwd, and fail at its second start. A token that the data doesn't show is
// taken from known.
func (b *Bootstrap) Tokens(known k3sconfig.Tokens) k3sconfig.Tokens {
	return k3sconfig.Tokens{
		Server: cmp.Or(b.ServerToken, known.Server),
		Agent:  cmp.Or(agentPassword(b.files[passwordsFile].Content), known.Agent),
	}.Short()
}

type storedFile struct {
	Timestamp time.Time
	Content   []byte
}

// UnmarshalJSON also accepts the format of k3s before 1.22, which has only the content.
func (f *storedFile) UnmarshalJSON(b []byte) error {
	if !bytes.HasPrefix(b, []byte("{")) {
		return json.Unmarshal(b, &f.Content)
	}
	type plain storedFile
	return json.Unmarshal(b, (*plain)(f))
}

// bootstrapKeyForm matches an entry that is named after a token's hash.
var bootstrapKeyForm = regexp.MustCompile(fmt.Sprintf(`^%s[0-9a-f]{%d}$`, bootstrapPrefix, 2*keyHashBytes))

// Bootstrap decrypts the bootstrap data with the first token that fits. It returns nil if there is
// none: k3s then stores its files at its next start.
func (c *Cluster) Bootstrap(tokens ...string) (*Bootstrap, error) {
	if len(c.bootstrap) == 0 {
		return nil, nil
	}
	for _, token := range tokens {
		hash := sha256.Sum256([]byte(token))
		entry, ok := c.bootstrap[fmt.Sprintf("%s%x", bootstrapPrefix, hash[:keyHashBytes])]
		if !ok || token == "" {
			continue
		}
		if len(entry.Value) == 0 { // the lock of a server that is starting
			return nil, nil
		}

		b, err := openBootstrap(entry.Value, token)
		if errors.Is(err, errUnknownFormat) {
			return &Bootstrap{ServerToken: token, Unknown: true}, nil
		}
		if err != nil {
			return nil, fmt.Errorf("k3s's keys in the datastore (%s) are damaged: %w", entry.Key, err)
		}
		return b, nil
	}

	for key := range c.bootstrap {
		if !bootstrapKeyForm.MatchString(key) { // any of the tokens may fit it
			return &Bootstrap{Unknown: true}, nil
		}
	}
	return nil, ErrWrongToken
}

func openBootstrap(sealed []byte, token string) (*Bootstrap, error) {
	data, err := decrypt(sealed, token)
	if err != nil {
		return nil, err
	}

	// The cipher has authenticated the content, so nothing in it is damage.
	var named map[string]json.RawMessage
	if json.Unmarshal(data, &named) != nil {
		return nil, errUnknownFormat
	}
	b := &Bootstrap{ServerToken: token, files: map[string]storedFile{}}
	for name, encoded := range named {
		var file storedFile
		isFile := json.Unmarshal(encoded, &file) == nil && file.Content != nil
		b.hasKey = b.hasKey || hasSecretsKey(file.Content)

		path, isKnown := bootstrapFiles[name]
		if isKnown && !isFile {
			return nil, errUnknownFormat
		}
		if isKnown {
			b.files[path] = file
		}
	}
	if len(b.files) == 0 {
		return nil, errUnknownFormat
	}
	return b, nil
}

// decrypt opens SALT:BASE64(NONCE CIPHERTEXT), which is AES-GCM with a PBKDF2 key.
func decrypt(sealed []byte, token string) ([]byte, error) {
	salt, encoded, hasSalt := bytes.Cut(sealed, []byte(":"))
	data, err := base64.StdEncoding.AppendDecode(nil, encoded)
	if !hasSalt || err != nil {
		return nil, errUnknownFormat
	}
	key, err := pbkdf2.Key(sha1.New, token, salt, kdfIterations, aesKeyBytes)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	gcm, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, err
	}
	return gcm.Open(nil, nil, data, nil)
}

func hasSecretsKey(encryptionConfig []byte) bool {
	return bytes.Contains(encryptionConfig, []byte(`"secret"`))
}

// agentPassword returns the password of the user "node" in cred/passwd, whose columns start with
// the password and the user; "" if there is none.
func agentPassword(passwd []byte) string {
	r := csv.NewReader(bytes.NewReader(passwd))
	r.FieldsPerRecord = -1
	for record, err := r.Read(); err == nil; record, err = r.Read() {
		if len(record) > 1 && record[1] == "node" {
			return record[0]
		}
	}
	return ""
}

// conflicts returns the files with which k3s refuses to start, and whether it has or will get
// another server CA than before. k3s itself replaces missing and older files.
func (b *Bootstrap) conflicts(serverDir string) (newer []string, otherCA bool, err error) {
	for _, name := range slices.Sorted(maps.Keys(b.files)) {
		path, stored := filepath.Join(serverDir, name), b.files[name]
		content, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, false, err
		}
		if bytes.Equal(content, stored.Content) {
			continue
		}
		otherCA = otherCA || name == ServerCAFile
		if info, err := os.Stat(path); err == nil && info.ModTime().Unix()-stored.Timestamp.Unix() >= newerBySeconds {
			newer = append(newer, name)
		}
	}
	return newer, otherCA, nil
}

// lacksKeyIn reports whether the server directory has a key for Secrets, and the bootstrap data has none. That
// happens if secrets-encryption is simply added to an existing cluster: k3s generates a key at its next start, and
// doesn't store it. The keys from "k3s secrets-encrypt" are stored. storable means that the directory has all
// other files too, so that k3s can store them again.
func (b *Bootstrap) lacksKeyIn(serverDir string) (lacks, storable bool, err error) {
	config, err := os.ReadFile(filepath.Join(serverDir, encryptionFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, false, err
	}
	if !hasSecretsKey(config) || b.hasKey {
		return false, false, nil
	}
	for name, stored := range b.files {
		content, _ := os.ReadFile(filepath.Join(serverDir, name)) // conflicts reports an error
		if !strings.HasPrefix(name, "cred/encryption-") && !bytes.Equal(content, stored.Content) {
			return true, false, nil
		}
	}
	return true, true, nil
}
