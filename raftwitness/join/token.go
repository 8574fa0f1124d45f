package join

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"time"
	"unicode"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/config"
	"kineshim/internal/record"
)

const (
	// tokenPrefix begins every token of this format.
	tokenPrefix = "kj1."
	// clusterBytes is the length of a cluster ID, and secretBytes is too long to guess.
	clusterBytes = 8
	secretBytes  = 16
	// maxAddresses limits the founder's addresses in a token, so that it fits into one line of a
	// terminal.
	maxAddresses = 400
	// tokenHead is the length of a token without the addresses.
	tokenHead = 1 + clusterBytes + sha256.Size + secretBytes + 8
)

// Token is what an operator copies from the founder to another machine.
type Token struct {
	// Cluster is the ID of the cluster, and Role that of the machine that uses the token.
	Cluster string
	Role    record.Role
	// Authority is the SHA-256 of the CA's certificate, DER.
	Authority [sha256.Size]byte
	Secret    [secretBytes]byte
	// Expires is when the token expires, by the founder's clock, to the second.
	Expires time.Time
	// Addresses are those of the founder's Raft port.
	Addresses []string
	// Replaces is the name of the member that the machine replaces; "": the cluster is being created.
	// In such a token, the primary takes the founder's place, and Authority is the SHA-256 of its
	// certificate for replacements.
	Replaces string
}

const (
	// DefaultValidFor is long enough to walk to two machines.
	DefaultValidFor = 2 * time.Hour
	MaxValidFor     = 30 * 24 * time.Hour
)

// replacesBit is set in the role of a token whose addresses follow a member's name. Versions before
// 0.3.0 refuse such a token without using it.
const replacesBit = 0x80

// ErrNoToken: the text isn't a token, or not a complete one.
var ErrNoToken = errors.New("not a join token")

// roles has the roles by their number in a token.
var roles = []record.Role{record.Data, record.Witness}

// newSecret generates a random secret.
func newSecret() (s [secretBytes]byte) {
	rand.Read(s[:])
	return s
}

// String is the token as the operator sees it. It contains the secret.
func (t Token) String() string {
	b := make([]byte, 0, tokenHead+maxAddresses)
	for i, r := range roles {
		if r == t.Role {
			b = append(b, byte(i))
		}
	}
	fields := t.Addresses
	if t.Replaces != "" {
		b[0], fields = b[0]|replacesBit, append([]string{t.Replaces}, fields...)
	}
	cluster, _ := hex.DecodeString(t.Cluster) // made by NewClusterID
	b = append(b, cluster...)
	b = append(b, t.Authority[:]...)
	b = append(b, t.Secret[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(t.Expires.Unix()))
	b = append(b, strings.Join(fields, ",")...)
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(b)
}

// ParseToken parses a token. It ignores the spaces, line breaks and quotes that terminals, email
// and documents add.
func ParseToken(s string) (Token, error) {
	var t Token
	whole := strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) || textinput.IsInvisible(r) || textinput.IsQuote(r) || strings.ContainsRune("\"'`", r) {
			return -1
		}
		return r
	}, s)
	for _, r := range whole {
		if what, ok := textinput.Lookalike(r); ok {
			return t, fmt.Errorf("%w: it has %s, or copy it from where it was printed", ErrNoToken, what)
		}
	}
	text, ok := strings.CutPrefix(whole, tokenPrefix)
	if !ok {
		return t, fmt.Errorf("%w: it does not begin with %s", ErrNoToken, tokenPrefix)
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < tokenHead+crc32.Size || len(b) > tokenHead+maxAddresses+crc32.Size {
		return t, fmt.Errorf("%w: it is damaged, or incomplete: copy the whole line", ErrNoToken)
	}
	b, sum := b[:len(b)-crc32.Size], b[len(b)-crc32.Size:]
	if crc32.ChecksumIEEE(b) != binary.BigEndian.Uint32(sum) {
		return t, fmt.Errorf("%w: it is damaged, or incomplete: copy the whole line", ErrNoToken)
	}
	role, replaces := b[0]&^replacesBit, b[0]&replacesBit != 0
	if int(role) >= len(roles) {
		return t, fmt.Errorf("%w: it is for a role that this version does not know", ErrNoToken)
	}
	t.Role, b = roles[role], b[1:]
	t.Cluster, b = hex.EncodeToString(b[:clusterBytes]), b[clusterBytes:]
	b = b[copy(t.Authority[:], b):]
	b = b[copy(t.Secret[:], b):]
	t.Expires, b = time.Unix(int64(binary.BigEndian.Uint64(b)), 0).UTC(), b[8:]
	t.Addresses = strings.Split(string(b), ",")
	if replaces {
		if len(t.Addresses) < 2 || config.CheckName(t.Addresses[0]) != nil {
			return Token{}, fmt.Errorf("%w: it names no member", ErrNoToken)
		}
		t.Replaces, t.Addresses = t.Addresses[0], t.Addresses[1:]
	}
	return t, nil
}

// hash is what the founder keeps of a secret.
func hash(secret []byte) []byte {
	h := sha256.Sum256(secret)
	return h[:]
}
