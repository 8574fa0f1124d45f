package pgproxy

import (
	"bytes"
	"time"

	"kineshim/internal/netio/pgwire"
)

const (
	errorResponse        = 'E'
	notificationResponse = 'A'
)

// Listening is what a session's responses show about its use of LISTEN. PostgreSQL has no view of that.
type Listening int

const (
	// NotListening includes a session that listens from within a function, and has received nothing yet.
	NotListening Listening = iota
	// MaybeListening follows an UNLISTEN, which may have left other channels.
	MaybeListening
	IsListening
)

// sharedUse is what responses show about a session's use of what all databases share.
type sharedUse struct {
	listening Listening
	// outOfMemory counts the errors with that SQLSTATE.
	outOfMemory int
}

// see takes a message from PostgreSQL, with the beginning of its body.
func (u *sharedUse) see(kind byte, body []byte) {
	switch kind {
	case notificationResponse:
		u.listening = IsListening
	case errorResponse:
		if bytes.Contains(body, []byte("\x00C"+pgwire.OutOfMemory+"\x00")) {
			u.outOfMemory++
		}
	case commandComplete:
		switch string(bytes.TrimRight(body, "\x00")) {
		case "LISTEN":
			u.listening = IsListening
		case "UNLISTEN":
			u.listening = min(u.listening, MaybeListening)
		case "DISCARD ALL":
			u.listening = NotListening
		}
	}
}

// noteUse publishes a change. Only the goroutine that forwards the responses may call it.
func (l *link) noteUse(use sharedUse) {
	if use == l.use {
		return
	}

	r := l.relay
	r.mu.Lock()
	defer r.mu.Unlock()
	if use.outOfMemory > l.use.outOfMemory {
		if r.outOfMemoryAt == nil {
			r.outOfMemoryAt = map[string]time.Time{}
		}
		r.outOfMemoryAt[l.database] = time.Now()
	}
	l.use = use
}

// Listeners returns the open sessions that may be listening for notifications, by process ID.
func (r *Relay) Listeners() map[int]Listening {
	r.mu.Lock()
	defer r.mu.Unlock()

	all := map[int]Listening{}
	for l := range r.links {
		if l.use.listening != NotListening {
			all[int(l.pid.Load())] = l.use.listening
		}
	}
	return all
}

// OutOfMemoryAt returns when PostgreSQL last told a session of the database that it is out of memory.
func (r *Relay) OutOfMemoryAt(database string) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.outOfMemoryAt[database]
}
