package pgproxy

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"
)

// If the wait for the standby is canceled, PostgreSQL commits without it and reports success, with
// a warning at most. A COMMIT in a procedure or a DO block, and COMMIT PREPARED, wait while
// statement_timeout still counts. So an application can cause that without meaning to, and a
// superuser can cancel any statement. That is why responses that may report such a commit are held
// back until everything committed is durable where it must be.

// earlyTags are the command tags of statements that commit while they run.
var earlyTags = []string{"CALL", "DO", "PREPARE TRANSACTION", "COMMIT PREPARED", "ROLLBACK PREPARED"}

// waitRoutine is PostgreSQL's function that warns when such a wait ends early. Unlike the message,
// its name is not translated.
const waitRoutine = "SyncRepWaitForLSN"

const (
	commandComplete = 'C'
	noticeResponse  = 'N'
	backendKeyData  = 'K'
	// headBytes is the length of a message's type and length fields.
	headBytes = 5
	// keepBytes is how much of a message is examined: more than PostgreSQL's longest tag or
	// warning.
	keepBytes = 4 << 10
)

// commitWatcher parses the messages that PostgreSQL sends, in chunks of any size.
type commitWatcher struct {
	head []byte // of the current message
	kept []byte // the beginning of its body, if it may matter
	left int    // the rest of its body
	pid  uint32 // from BackendKeyData
	use  sharedUse
}

// early takes the next chunk. It reports whether a message that ends in it may report a commit that
// has not waited.
func (w *commitWatcher) early(chunk []byte) (found bool) {
	for len(chunk) > 0 {
		if len(w.head) < headBytes {
			n := min(headBytes-len(w.head), len(chunk))
			w.head, chunk = append(w.head, chunk[:n]...), chunk[n:]
			if len(w.head) < headBytes {
				return found
			}
			w.left = max(0, int(binary.BigEndian.Uint32(w.head[1:]))-4)
		}
		n := min(w.left, len(chunk))
		switch w.head[0] {
		case commandComplete, noticeResponse, errorResponse, backendKeyData:
			w.kept = append(w.kept, chunk[:min(n, keepBytes-len(w.kept))]...)
		}
		w.left, chunk = w.left-n, chunk[n:]
		if w.left > 0 {
			return found
		}
		if w.head[0] == backendKeyData && len(w.kept) >= 4 {
			w.pid = binary.BigEndian.Uint32(w.kept)
		}
		w.use.see(w.head[0], w.kept)
		found = found || isEarly(w.head[0], w.kept)
		w.head, w.kept = w.head[:0], w.kept[:0]
	}
	return found
}

func isEarly(kind byte, body []byte) bool {
	switch kind {
	case commandComplete:
		return slices.Contains(earlyTags, string(bytes.TrimRight(body, "\x00")))
	case noticeResponse:
		return bytes.Contains(body, []byte("R"+waitRoutine+"\x00"))
	}
	return false
}

// sharedCheck lets many callers wait for the result of one check.
type sharedCheck struct {
	ask func(context.Context) error
	// turn is held by the caller that runs the check.
	turn chan struct{}
	// clock orders calls and checks. good is when the last successful check began; only the holder
	// of turn uses it.
	clock atomic.Uint64
	good  uint64
}

// wait returns the result of a check that began after the call, whether this caller or another one
// runs it.
func (s *sharedCheck) wait(ctx context.Context) error {
	came := s.clock.Add(1)
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-s.turn }()
	if s.good > came {
		return nil
	}
	began := s.clock.Add(1)
	if err := s.ask(ctx); err != nil {
		return err
	}
	s.good = began
	return nil
}

// settleFor limits one attempt to find out whether commits are durable. The session is checked
// after each.
const settleFor = time.Second

// settled returns true when everything committed so far is durable, and false if the session ends
// first.
func (l *link) settled(ctx context.Context, session Session) bool {
	for ctx.Err() == nil && !session.Over() {
		attempt, cancel := context.WithTimeout(ctx, settleFor)
		err := l.relay.committed.wait(attempt)
		cancel()
		if err == nil {
			return true
		}
		l.relay.warnLimited("delaying a response until its commit is durable", "client", l.raw.RemoteAddr(), "error", err)
		select {
		case <-time.After(checkEvery):
		case <-ctx.Done():
		}
	}
	return false
}
