package envelope

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"filippo.io/age"

	"kineshim/internal/cli/textinput"
)

// The labels with which keys are derived. They are part of the stored format.
const (
	serverLabel         = "kineshim backup server key"
	authenticationLabel = "kineshim backup authentication"
	volumesLabel        = "kineshim volume backups"
)

// recipientComment precedes the recovery key's public half in a key file.
const recipientComment = "# recovery recipient: "

var (
	identityText  = regexp.MustCompile(`(?i)AGE-SECRET-KEY-1[0-9A-Z]+`)
	recipientLine = regexp.MustCompile(recipientComment + `(age1[0-9a-z]+)`)
)

// Key is what the servers keep. It is derived from the recovery key, but doesn't reveal it.
type Key struct {
	server   *age.X25519Identity
	recovery *age.X25519Recipient
}

// Generate returns a new recovery key, and the servers' key for it.
func Generate() (recoveryKey string, _ *Key, _ error) {
	//lint:ignore SA1019 released versions read only X25519 keys, and the other server may run one
	recovery, err := age.GenerateX25519Identity()
	if err != nil {
		return "", nil, err
	}
	k, err := derive(recovery)
	return recovery.String(), k, err
}

// ParseKey accepts the result of Encode, or any text that contains a recovery key. Errors don't
// quote the text.
func ParseKey(file []byte) (*Key, error) {
	text := string(textinput.Lenient(file))
	found := identityText.FindString(text)
	if found == "" {
		return nil, errors.New("it contains no key: a recovery key begins with AGE-SECRET-KEY-1")
	}
	identity, err := age.ParseX25519Identity(strings.ToUpper(found))
	if err != nil {
		return nil, errors.New("the key is incomplete or has a typo: it must have 74 characters, on one line")
	}
	comment := recipientLine.FindStringSubmatch(text)
	if comment == nil || comment[1] == identity.Recipient().String() { // a note may have both keys
		return derive(identity)
	}
	//lint:ignore SA1019 stored keys are X25519
	recovery, err := age.ParseX25519Recipient(comment[1])
	if err != nil {
		return nil, fmt.Errorf("recovery recipient: %w", err)
	}
	return &Key{server: identity, recovery: recovery}, nil
}

// Encode returns the content of a key file, which age can use too.
func (k *Key) Encode() []byte {
	return fmt.Appendf(nil, "# The servers' key for kineshim's backups.\n%s%s\n%s\n",
		recipientComment, k.recovery, k.server)
}

// VolumesPassword returns the password of the restic repositories. It is derived from the secret and
// not from its text, so that the manual's recipe needs no Bech32.
func (k *Key) VolumesPassword() string {
	return hex.EncodeToString(mac(decodeIdentity(k.server.String()), []byte(volumesLabel)))
}

func derive(recovery *age.X25519Identity) (*Key, error) {
	server, err := age.ParseX25519Identity(encodeIdentity(mac([]byte(recovery.String()), []byte(serverLabel))))
	return &Key{server: server, recovery: recovery.Recipient()}, err
}

// authenticate returns the tag for an object's header.
func (k *Key) authenticate(header []byte) []byte {
	return mac(mac([]byte(k.server.String()), []byte(authenticationLabel)), header)
}

func mac(key, message []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(message)
	return h.Sum(nil)
}
