// Package transport connects voters: it has the port that several clusters share, the messages that
// open each connection, and each voter's set of connections.
package transport

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"kineshim/internal/netio/rawio"
	"kineshim/internal/pki"
	"kineshim/raftwitness/incarnation"
)

// Message is a request from one voter to another. Only Connect, OpenLink and ExchangeSettings keep
// the connection open.
type Message interface {
	put(*hello)
}

type (
	// Connect opens a connection for Raft, whose requests follow.
	Connect struct{}
	// Introduce only makes the voters known to each other.
	Introduce struct{}
	// Probe asks whether the called voter could vote now. Older versions treat it as Introduce.
	Probe struct{}
	// Ask asks who answers at this address. The caller isn't verified. Rival, if not empty, is the
	// nonce of another run that speaks as the called server; see [incarnation.Statement].
	Ask struct{ Rival string }
	// AskAlarms asks the called voter about alarms; see package alarm. Older versions treat it as
	// Ask. Report asks for its health report too, which versions before 0.4.0 leave out.
	// Journal asks for its incidents instead of the report. Known identifies the report that the
	// caller already has, so that "unchanged" can be the answer.
	AskAlarms struct {
		Report, Journal bool
		Known           string
	}
	// Departed announces that the caller's process has exited, and that it led in no term beyond
	// Term.
	Departed struct{ Term uint64 }
	// GiveUp notifies the called voter that an operator has abandoned it, and why. With Breach, it
	// notifies a remote witness that its run with the Nonce has lost state.
	GiveUp struct {
		Why    string
		Breach incarnation.Breach
		Nonce  string
	}
	// RenewCertificate asks for a certificate, with a PKCS #10 request.
	RenewCertificate struct{ Request []byte }
	// TrustAuthority asks the called voter to trust the cluster's next certificate authority, DER,
	// too.
	TrustAuthority struct{ Authority []byte }
	// ExchangeSettings opens an exchange of cluster settings; see Group.ExchangeSettings. Older
	// versions treat it as Introduce.
	ExchangeSettings struct{}
	// PingPeer asks the witness whether the other data node's machine is up. Older versions treat it
	// as Introduce.
	PingPeer struct{}
	// OpenLink makes a data node's connection its link to the witness. Older versions treat it as
	// Introduce.
	OpenLink struct{}
)

// Sighting is the result of testing whether a machine is up.
type Sighting string

const (
	Heard  Sighting = "heard"
	Silent Sighting = "silent"
	// Unknown means that it could not be tested.
	Unknown Sighting = ""
)

func (Connect) put(*hello)     {}
func (Introduce) put(h *hello) { h.Meet = true }
func (Probe) put(h *hello)     { h.Meet, h.Probe = true, true }
func (m Ask) put(h *hello)     { h.Ask, h.Rival = true, m.Rival }
func (m AskAlarms) put(h *hello) {
	h.Ask, h.Alarms = true, true
	h.Report, h.Journal, h.Known = m.Report, m.Journal, m.Known
}
func (m Departed) put(h *hello)         { h.Departed = m.Term }
func (m GiveUp) put(h *hello)           { h.Void, h.Breach, h.Rival = m.Why, m.Breach, m.Nonce }
func (m RenewCertificate) put(h *hello) { h.Renew = m.Request }
func (m TrustAuthority) put(h *hello)   { h.Authority = m.Authority }
func (ExchangeSettings) put(h *hello)   { h.Meet, h.Settings = true, true }
func (PingPeer) put(h *hello)           { h.Meet, h.Ping = true, true }
func (OpenLink) put(h *hello)           { h.Meet, h.Link = true, true }

// Call is a message with its caller, as the called voter gets it.
type Call struct {
	// From is the server that calls, and To the one that it means to call.
	From, To string
	// Role is the caller's, by its certificate.
	Role pki.Role
	// Source is the caller's end of the connection.
	Source net.Addr
	// Promise is the caller's heartbeat timeout, which all voters of a cluster must share.
	Promise time.Duration
	Claim   incarnation.Claim
	Message Message
}

// hello is the first thing sent on a connection, inside mutual TLS. It carries every kind of
// message. The fields may not change: voters of different versions talk to each other, and one that
// doesn't know a field treats the message as Connect and waits for Raft's requests.
type hello struct {
	Cluster   string             `json:"cluster"`
	From      string             `json:"from"`
	To        string             `json:"to"`
	Promise   time.Duration      `json:"promise"`
	Departed  uint64             `json:"departed,omitempty"`
	Claim     incarnation.Claim  `json:"claim,omitzero"`
	Ask       bool               `json:"ask,omitempty"`
	Meet      bool               `json:"meet,omitempty"`
	Void      string             `json:"void,omitempty"`
	Renew     []byte             `json:"renew,omitempty"`
	Authority []byte             `json:"authority,omitempty"`
	Rival     string             `json:"rival,omitempty"`
	Alarms    bool               `json:"alarms,omitempty"`
	Probe     bool               `json:"probe,omitempty"`
	Settings  bool               `json:"settings,omitempty"`
	Ping      bool               `json:"ping,omitempty"`
	Report    bool               `json:"report,omitempty"`
	Journal   bool               `json:"journal,omitempty"`
	Known     string             `json:"known,omitempty"`
	Breach    incarnation.Breach `json:"breach,omitempty"`
	Link      bool               `json:"link,omitempty"`
}

// message is the message in the hello. No version sends several in one. If a caller does, the one
// that is checked most strictly counts.
func (h hello) message() Message {
	switch {
	case h.Departed > 0:
		return Departed{h.Departed}
	case h.Renew != nil:
		return RenewCertificate{h.Renew}
	case h.Authority != nil:
		return TrustAuthority{h.Authority}
	case h.Void != "":
		return GiveUp{h.Void, h.Breach, h.Rival}
	case h.Ask && h.Alarms:
		return AskAlarms{h.Report, h.Journal, h.Known}
	case h.Ask:
		return Ask{h.Rival}
	case h.Meet && h.Settings:
		return ExchangeSettings{}
	case h.Meet && h.Link:
		return OpenLink{}
	case h.Meet && h.Ping:
		return PingPeer{}
	case h.Meet && h.Probe:
		return Probe{}
	case h.Meet:
		return Introduce{}
	}
	return Connect{}
}

// Reply answers a hello. Its fields may not change either.
type Reply struct {
	Error string `json:"error,omitempty"`
	// Breach is why the caller was refused permanently, if it was. Proof is the caller's own
	// statement: without it, a data node doesn't believe a witness.
	Breach incarnation.Breach     `json:"breach,omitempty"`
	Proof  *incarnation.Statement `json:"proof,omitempty"`
	// Server and Claim identify the responder.
	Server string            `json:"server,omitempty"`
	Claim  incarnation.Claim `json:"claim,omitzero"`
	// Departed repeats the term of a departure, once the voter acts on it.
	Departed uint64 `json:"departed,omitempty"`
	// Certificate answers RenewCertificate, DER.
	Certificate []byte `json:"certificate,omitempty"`
	// Trusts answers TrustAuthority. Versions that don't know that message leave it out.
	Trusts bool `json:"trusts,omitempty"`
	// Clock answers Ask with the wall clock of the voter that answers. Operators see it; it decides
	// nothing.
	Clock time.Time `json:"clock,omitzero"`
	// Alarms answers AskAlarms, in place of Claim: both would be too long.
	Alarms json.RawMessage `json:"alarms,omitempty"`
	// Report answers AskAlarms too. It follows the reply as a payload, which HasReport announces.
	HasReport bool   `json:"report,omitempty"`
	Report    []byte `json:"-"`
	// Health answers Probe. Versions that don't know that message leave it out.
	Health Health `json:"health,omitzero"`
	// Settings answers ExchangeSettings. Versions that don't know that message leave it out.
	Settings bool `json:"settings,omitempty"`
	// Peer answers PingPeer. Versions that don't know that message leave it out.
	Peer Sighting `json:"peer,omitempty"`
	// Link answers OpenLink. Versions that don't know that message leave it out.
	Link bool `json:"link,omitempty"`
	// Role is that of the voter that answers, by its certificate.
	Role pki.Role `json:"-"`
}

// fitsFrame reports whether the other end would read the hello or reply.
func fitsFrame(v any) bool {
	encoded, _ := json.Marshal(v) // writeFrame reports an error
	return len(encoded) <= maxFrame
}

// fitted returns the hello with a brief claim if it would be too long otherwise. That takes a large
// message, such as a certificate, and long names.
func (h hello) fitted() hello {
	if !fitsFrame(h) {
		h.Claim = h.Claim.Brief()
	}
	return h
}

// fitted is the same for a reply.
func (r Reply) fitted() Reply {
	if !fitsFrame(r) {
		r.Claim = r.Claim.Brief()
	}
	return r
}

// Health is a voter's own view of whether it can vote.
type Health struct {
	// Problem is why its vote can't be counted on; "" if it can.
	Problem string `json:"problem,omitempty"`
	// Warning is a fault that doesn't prevent a vote now.
	Warning string `json:"warning,omitempty"`
	// Unwritable: its disk rejects writes.
	Unwritable bool `json:"unwritable,omitempty"`
	// Hears has the names of the data nodes that a witness has recently heard from.
	Hears []string `json:"hears,omitempty"`
}

const (
	// magic starts each hello and reply. It is followed by a two-byte length and JSON.
	magic = "KSR1"
	// maxFrame limits the JSON that is read.
	maxFrame = 2048
	// maxError limits the text of a refusal.
	maxError = 1000
	// helloTimeout closes connections on which no hello arrives.
	helloTimeout = 2 * time.Second
)

func writeFrame(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	frame := append([]byte(magic), 0, 0)
	binary.BigEndian.PutUint16(frame[len(magic):], uint16(len(b)))
	_, err = w.Write(append(frame, b...))
	return err
}

func readFrame(r io.Reader, v any) error {
	head := make([]byte, len(magic)+2)
	if _, err := io.ReadFull(r, head); err != nil {
		return fmt.Errorf("read hello: %w", err)
	}
	if string(head[:len(magic)]) != magic {
		return errors.New("read hello: not a kineshim Raft connection")
	}
	n := binary.BigEndian.Uint16(head[len(magic):])
	if n > maxFrame {
		return fmt.Errorf("read hello: message is %d bytes; the limit is %d", n, maxFrame)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return fmt.Errorf("read hello: %w", err)
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("read hello: %w", err)
	}
	return nil
}

// DialTCP is the dial function of a voter without a host cache, as in tests.
func DialTCP(address string, timeout time.Duration) (net.Conn, error) {
	c, err := net.DialTimeout("tcp", address, timeout)
	return rawio.Wrap(c), err
}
