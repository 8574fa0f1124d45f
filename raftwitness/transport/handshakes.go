package transport

import (
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"kineshim/internal/netio/connlimit"
)

const (
	// maxHandshakes limits the connections whose hello hasn't been answered: each costs a TLS handshake
	// and about 50 KB.
	maxHandshakes = 256
	// maxHandshakesPerHost limits those from one address. A voter opens a handful at a time, and there
	// may be several clusters behind one address.
	maxHandshakesPerHost = 32
	// slowHandshake is the age at which a connection gives way to a newer one from the same address.
	slowHandshake = 250 * time.Millisecond
	// A source counts as a member's for memberSourceLife after a member has authenticated from it. Every
	// server does so at least once a minute.
	memberSourceLife = time.Hour
	maxMemberSources = 4096
)

// handshakes limits the connections that haven't been answered yet. The port may face the internet,
// so at a limit, a stranger's connection is closed in favor of one that may be a voter's.
type handshakes struct {
	*connlimit.Limiter

	mu sync.Mutex // guards the fields below
	// anonymous has the connections that haven't authenticated, by source, the oldest first.
	anonymous map[string][]*handshake
	// members has the time at which a member last authenticated, by source.
	members map[string]time.Time
}

type handshake struct {
	conn    net.Conn
	source  string
	began   time.Time
	release func()
}

func newHandshakes() *handshakes {
	return &handshakes{
		Limiter:   connlimit.New(maxHandshakes, maxHandshakesPerHost),
		anonymous: map[string][]*handshake{}, members: map[string]time.Time{},
	}
}

// begin counts the connection until end. The error says which limit is reached.
func (hs *handshakes) begin(c net.Conn) (*handshake, error) {
	source := hs.SourceOf(c.RemoteAddr())
	release, err := hs.Enter(c.RemoteAddr())
	if err != nil && hs.evictFor(source) {
		release, err = hs.Enter(c.RemoteAddr())
	}
	if err != nil {
		return nil, err
	}

	hs.mu.Lock()
	defer hs.mu.Unlock()
	h := &handshake{c, source, time.Now(), sync.OnceFunc(release)}
	hs.anonymous[source] = append(hs.anonymous[source], h)
	return h, nil
}

// evictFor reports whether it has closed a connection to admit one from the source.
func (hs *handshakes) evictFor(source string) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()

	victim := hs.victimFor(source)
	if victim == nil {
		return false
	}

	hs.remove(victim)
	victim.release()
	victim.conn.Close()
	return true
}

// victimFor prefers the stranger with the most connections, so that a site with a new public address
// gets in too.
func (hs *handshakes) victimFor(source string) *handshake {
	own := hs.anonymous[source]
	if len(own) < maxHandshakesPerHost {
		var most []*handshake
		for other, pending := range hs.anonymous {
			if len(pending) > len(most) && !hs.isMember(other) {
				most = pending
			}
		}

		hasPriority := hs.isMember(source) || len(own) < len(most)
		if len(most) > 0 && hasPriority {
			return most[0]
		}
	}

	if len(own) > 0 && time.Since(own[0].began) > slowHandshake {
		return own[0]
	}
	return nil
}

func (hs *handshakes) isMember(source string) bool {
	last, ok := hs.members[source]
	return ok && time.Since(last) < memberSourceLife
}

// authenticated protects the connection, and later ones from its source, from eviction.
func (hs *handshakes) authenticated(h *handshake) {
	hs.mu.Lock()
	defer hs.mu.Unlock()

	hs.remove(h)
	if len(hs.members) >= maxMemberSources {
		maps.DeleteFunc(hs.members, func(source string, _ time.Time) bool { return !hs.isMember(source) })
	}
	if len(hs.members) < maxMemberSources || hs.isMember(h.source) {
		hs.members[h.source] = time.Now()
	}
}

func (hs *handshakes) end(h *handshake) {
	hs.mu.Lock()
	defer hs.mu.Unlock()

	hs.remove(h)
	h.release()
}

func (hs *handshakes) remove(h *handshake) {
	hs.anonymous[h.source] = slices.DeleteFunc(hs.anonymous[h.source], func(other *handshake) bool { return other == h })
	if len(hs.anonymous[h.source]) == 0 {
		delete(hs.anonymous, h.source)
	}
}
