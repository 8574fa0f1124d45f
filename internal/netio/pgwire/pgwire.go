// Package pgwire implements the start of a connection in PostgreSQL's frontend/backend protocol 3,
// as described in the chapters "Message Flow" and "Message Formats" of its manual. It also has what
// all of kineshim's sessions share: their settings, and the errors that mean a recovery conflict.
package pgwire

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
)

// Codes of the untyped packets that start a connection. All other codes are protocol versions.
const (
	CancelRequest = 80877102
	SSLRequest    = 80877103
	GSSRequest    = 80877104
)

// maxStartup is PostgreSQL's MAX_STARTUP_PACKET_LENGTH.
const maxStartup = 10000

// ReadStartup reads an untyped packet, and returns it with its code. The reader's buffer must hold
// at least 8 bytes.
func ReadStartup(r *bufio.Reader) (packet []byte, code uint32, err error) {
	head, err := r.Peek(8)
	if err != nil {
		return nil, 0, err
	}
	size := binary.BigEndian.Uint32(head)
	if size < 8 || size > maxStartup {
		return nil, 0, fmt.Errorf("startup packet of %d bytes", size)
	}
	packet = make([]byte, size)
	if _, err := io.ReadFull(r, packet); err != nil {
		return nil, 0, err
	}
	return packet, binary.BigEndian.Uint32(packet[4:]), nil
}

// Parameters returns the parameters in a startup packet of protocol 3, such as user and database.
// It refuses a parameter that occurs twice, because programs could disagree on which one counts.
func Parameters(packet []byte) (map[string]string, error) {
	if len(packet) < 9 || binary.BigEndian.Uint32(packet[4:])>>16 != 3 {
		return nil, errors.New("not protocol 3")
	}
	if packet[len(packet)-1] != 0 {
		return nil, errors.New("startup packet without a terminator")
	}
	all := map[string]string{}
	for rest := string(packet[8:]); rest != "\x00"; {
		name, value, ok := "", "", false
		if name, rest, ok = strings.Cut(rest, "\x00"); !ok || name == "" {
			return nil, errors.New("startup packet without an end")
		}
		if value, rest, ok = strings.Cut(rest, "\x00"); !ok || rest == "" {
			return nil, errors.New("startup packet without an end")
		}
		if _, twice := all[name]; twice {
			return nil, fmt.Errorf("startup parameter %q is repeated", name)
		}
		all[name] = value
	}
	return all, nil
}

// Fatal returns an ErrorResponse that ends a connection. The hint may be empty.
func Fatal(sqlState, message, hint string) []byte {
	withoutNUL := strings.NewReplacer("\x00", "?").Replace // it would end the field
	response := pgproto3.ErrorResponse{Severity: "FATAL", SeverityUnlocalized: "FATAL",
		Code: withoutNUL(sqlState), Message: withoutNUL(message), Hint: withoutNUL(hint)}
	packet, _ := response.Encode(nil) // fails only above 1 GiB
	return packet
}
