package join

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"

	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

// Protocol is the ALPN name of the protocol between joiner and founder.
const Protocol = "kineshim-join/1"

// ReplaceProtocol is the ALPN name of the same protocol for a replacement.
const ReplaceProtocol = "kineshim-replace/1"

// maxFrame limits a message. The settings are the longest part of one.
const maxFrame = 256 << 10

// Request is a joiner's message. It may be repeated, and gets the same answer.
type Request struct {
	Secret []byte `json:"secret"`
	// CSR is a PKCS #10 request, DER, for the key that the joiner keeps.
	CSR []byte `json:"csr"`
	// Name is the joiner's future name in the cluster, and Host the name of its machine.
	Name string `json:"name"`
	Host string `json:"host"`
	// Raft, Peer and Postgres are the host:port at which the others reach the joiner. A witness has
	// only the first.
	Raft     string `json:"raft"`
	Peer     string `json:"peer,omitempty"`
	Postgres string `json:"postgres,omitempty"`
	// PostgresMajor is the major version of its PostgreSQL; 0 if it has none.
	PostgresMajor int `json:"postgresMajor,omitempty"`
	// Build describes that PostgreSQL.
	Build
	// Dry asks whether the joiner would be admitted, and changes nothing.
	Dry bool `json:"dry,omitempty"`
	// DialBack asks the server to try a connection to Raft, in a dry request.
	DialBack bool `json:"dialBack,omitempty"`
	// SupportsRemoteWitness is always true. 0.7.0 refuses a request without it.
	SupportsRemoteWitness bool `json:"supportsRemoteWitness,omitempty"`
}

// Answer is the founder's reply.
type Answer struct {
	// Error is the reason for a refusal, for an operator.
	Error string `json:"error,omitempty"`
	// NeedsPostgres is the founder's major version, if the refusal is for offering another one.
	NeedsPostgres int `json:"needsPostgres,omitempty"`
	// Founder is the founder's name.
	Founder string `json:"founder,omitempty"`
	// Missing has the roles that the founder still waits for. The joiner should ask again.
	Missing []record.Role `json:"missing,omitempty"`
	// Enrolment makes the joiner a member. Its certificate comes without the key, which the joiner
	// has.
	Enrolment *member.Enrolment `json:"enrolment,omitempty"`
	// Settings is YAML with the part of the configuration that both data nodes share.
	Settings string `json:"settings,omitempty"`
	// Expected answers a replacement's request that has no addresses yet.
	Expected *Expected `json:"expected,omitempty"`
	// Waiting is why a replacement isn't possible at the moment. The joiner should ask again.
	Waiting string `json:"waiting,omitempty"`
	// Unreachable is the error of the connection that DialBack has asked for.
	Unreachable string `json:"unreachable,omitempty"`
}

// Expected is what the cluster expects of a machine that replaces a member.
type Expected struct {
	// At has the member's current addresses. Fixed means that the operator has chosen them.
	At    member.Peer `json:"at"`
	Fixed bool        `json:"fixed,omitempty"`
	// PostgresMajor is the major version of the cluster's PostgreSQL.
	PostgresMajor int `json:"postgresMajor"`
}

func writeFrame(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(b) > maxFrame {
		return fmt.Errorf("message is %d bytes; the limit is %d", len(b), maxFrame)
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

func readFrame(r io.Reader, v any) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > maxFrame {
		return fmt.Errorf("message is %d bytes; the limit is %d", n, maxFrame)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}
