package pgproxy

import (
	"encoding/binary"
	"errors"
	"slices"
)

// Maintenance is the application_name of the sessions that a Restriction doesn't apply to.
const Maintenance = "shimctl"

// Restriction makes sessions read-only by default, for lack of disk space.
type Restriction struct {
	// Refused are the databases that get no session at all.
	Refused []string
}

var errRefusedForSpace = errors.New("disk space is low, and this database kept using more")

// Restrict replaces the restriction; nil lifts it. A session's default is set when it starts, so
// connections with the wrong one are closed.
func (r *Relay) Restrict(to *Restriction) {
	r.restriction.Store(to)
	r.cut(func(l *link) bool {
		return l.restrictable && (l.readOnly != (to != nil) || to.refuses(l.database))
	}, "writes have been stopped or resumed because of disk space")
}

func (r *Restriction) refuses(database string) bool {
	return r != nil && slices.Contains(r.Refused, database)
}

// sqlStateOf returns the SQLSTATE for an error of restrict.
func sqlStateOf(refusal error) string {
	if errors.Is(refusal, errRefusedForSpace) {
		return diskFull
	}
	return insufficientResources
}

const insufficientResources = "53000"

// restrict applies the current restriction and suspension to an admitted startup packet.
func (l *link) restrict(packet []byte) ([]byte, error) {
	l.relay.mu.Lock()
	defer l.relay.mu.Unlock()
	params := *l.params.Load()
	l.database = databaseIn(params)
	l.restrictable = params["application_name"] != Maintenance
	if !l.restrictable {
		return packet, nil
	}
	if err := l.relay.checkSuspension(l.database); err != nil {
		return nil, err
	}

	restriction := l.relay.restriction.Load()
	if restriction == nil {
		return packet, nil
	}
	if restriction.refuses(l.database) {
		return nil, errRefusedForSpace
	}
	l.readOnly = true
	// The last parameter overrides the client's, and the settings of its role and database.
	packet = slices.Concat(packet[:len(packet)-1], []byte("default_transaction_read_only\x00on\x00\x00"))
	binary.BigEndian.PutUint32(packet, uint32(len(packet)))
	return packet, nil
}
