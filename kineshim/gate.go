package kineshim

import (
	"context"
	"errors"

	"kineshim/internal/serving"
)

// Gate decides whether this node may serve. It is called on every request, from many goroutines.
type Gate interface {
	// Enter returns a token for a new request, or the reason why this node may not serve (a
	// *ClosedError or any other error).
	Enter() (Token, error)
	// Check is called after a response's data was read, just before it is sent. It returns nil if the
	// node is still in the token's epoch and generation and may serve right now.
	Check(Token) error
	// Confirm is Check for a response that claims to be current, and has no commit to prove it. It may
	// take a round trip, unless peerTerm is the other node's Term from after the request began.
	Confirm(ctx context.Context, t Token, peerTerm uint64) error
	// Term is sent with each request to the primary, for Confirm there; 0 proves nothing.
	Term() uint64
	// Wait blocks until Check(t) succeeds again. It returns an error if that can never happen, or
	// when ctx is done.
	Wait(ctx context.Context, t Token) error
}

// Types shared with the failover agent.
type (
	Token       = serving.Token
	ClosedError = serving.ClosedError
	Route       = serving.Route
)

// ErrTokenDead is the error for Gate.Wait to return when the token's session is over. The endpoint
// treats any other error from Wait the same way.
var ErrTokenDead = serving.ErrTokenDead

// Router says which node serves now. It is called on every request, from many goroutines, and must
// not block.
type Router interface {
	Route() Route
}

// Reasons for rejecting a request as Unavailable.
var (
	errTokenDead    = errors.New("this node stopped being the primary")
	errOtherSession = errors.New("the engine does not belong to the serving session")
	errNoEngine     = errors.New("the engine has not been started")
	errNotPrimary   = errors.New("this node is not the primary, and a forwarded request is not forwarded again")
	errOtherEpoch   = errors.New("the request is addressed to the primary of another epoch")
)
