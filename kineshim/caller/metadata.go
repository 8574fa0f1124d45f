package caller

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/membudget"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Metadata that a node adds to a call when it forwards it to the primary.
const (
	// ForwardedKey names the node that forwarded the call.
	ForwardedKey = "kineshim-forwarded"
	// AuthorityKey is the address that the client used, which an engine may return as a member's.
	AuthorityKey = "kineshim-authority"
	// TLSKey is present if the client used TLS.
	TLSKey = "kineshim-tls"
	// ageKey is the age of a stream when it was forwarded, in milliseconds.
	ageKey = "kineshim-stream-age"
	// CommonNameKey is the common name in the client's verified certificate. The -bin suffix lets it
	// hold any text.
	CommonNameKey = "kineshim-common-name-bin"
	// OperatorKey is present if the call arrived on the control socket.
	OperatorKey = "kineshim-operator"
	// EpochKey is the epoch that the call is addressed to, in decimal.
	EpochKey = "kineshim-epoch"
	// termKey is the forwarding node's Raft term at some time after the call began, in decimal.
	termKey = "kineshim-term"
	// AttemptKey has three values: the attempt's ID, After and Again.
	AttemptKey = "kineshim-attempt"
	// AllowanceKey limits the size of the response: see membudget.Relay.
	AllowanceKey = "kineshim-allowance"
)

// NodeMetadata lists the keys that are only accepted from the other node, on the peer address. They
// are dropped from clients' calls.
var NodeMetadata = []string{
	ForwardedKey, AuthorityKey, TLSKey, ageKey, CommonNameKey, OperatorKey, EpochKey, termKey, AttemptKey,
	AllowanceKey,
}

// Trailers sent on the peer address.
const (
	// AnsweredKey marks an error as coming from the endpoint, not from the transport.
	AnsweredKey = "kineshim-answered"
	// NotDoneKey marks a request that was rejected without any effect.
	NotDoneKey = "kineshim-not-done"
)

// Outgoing returns the context for forwarding a call. It has the client's metadata and deadline,
// the client's identity, this node's Raft term, and the call's epoch, attempt and allowance.
func Outgoing(ctx context.Context, node string, term, epoch uint64, a engine.Attempt) context.Context {
	out := ClientMetadata(ctx, node)
	SetTarget(out, epoch, a)
	out.Set(termKey, strconv.FormatUint(term, 10))
	out.Set(AllowanceKey, membudget.Allowance(ctx)...)
	return metadata.NewOutgoingContext(ctx, out)
}

// ClientMetadata returns a client's metadata, plus what only this node knows about its connection.
func ClientMetadata(ctx context.Context, node string) metadata.MD {
	in, _ := metadata.FromIncomingContext(ctx)
	out := metadata.MD{}
	for k, v := range in {
		if !strings.HasPrefix(k, "grpc-") && !strings.HasPrefix(k, ":") && k != AllowanceKey {
			out[k] = v
		}
	}
	if authority := in.Get(":authority"); len(authority) > 0 {
		out.Set(AuthorityKey, authority...)
	}
	if OverTLS(ctx) {
		out.Set(TLSKey, "true")
	}
	out.Set(ForwardedKey, node)
	CredentialsOf(ctx).addTo(out)
	return out
}

// addTo adds the credentials to md, except for the token, which is in the client's own metadata.
func (c Credentials) addTo(md metadata.MD) {
	if !c.Since.IsZero() {
		md.Set(ageKey, strconv.FormatInt(time.Since(c.Since).Milliseconds(), 10))
	}
	if c.Certified {
		md.Set(CommonNameKey, c.CommonName)
	}
	if c.Operator {
		md.Set(OperatorKey, "true")
	}
}

// SetTarget sets the epoch and the attempt, replacing any that a client sent.
func SetTarget(md metadata.MD, epoch uint64, a engine.Attempt) {
	delete(md, EpochKey)
	delete(md, AttemptKey)
	if epoch != 0 {
		md[EpochKey] = []string{strconv.FormatUint(epoch, 10)}
	}
	if a.ID != 0 {
		md[AttemptKey] = []string{strconv.FormatInt(a.ID, 10), strconv.FormatInt(a.After, 10), strconv.FormatBool(a.Again)}
	}
}

// TargetOf returns what SetTarget set, or zero values.
func TargetOf(ctx context.Context) (epoch uint64, a engine.Attempt, err error) {
	if v := metadata.ValueFromIncomingContext(ctx, EpochKey); len(v) > 0 {
		if epoch, err = strconv.ParseUint(v[0], 10, 64); err != nil {
			return 0, a, errMetadata(EpochKey, v)
		}
	}
	v := metadata.ValueFromIncomingContext(ctx, AttemptKey)
	if len(v) == 0 {
		return epoch, a, nil
	}
	if len(v) != 3 {
		return 0, a, errMetadata(AttemptKey, v)
	}
	var errs [3]error
	a.ID, errs[0] = strconv.ParseInt(v[0], 10, 64)
	a.After, errs[1] = strconv.ParseInt(v[1], 10, 64)
	a.Again, errs[2] = strconv.ParseBool(v[2])
	if errs != [3]error{} || a.ID <= 0 {
		return 0, engine.Attempt{}, errMetadata(AttemptKey, v)
	}
	return epoch, a, nil
}

// TermOf returns the Raft term of the node that forwarded the call; 0, which proves nothing, if the call
// has no valid one.
func TermOf(ctx context.Context) uint64 {
	v := metadata.ValueFromIncomingContext(ctx, termKey)
	if len(v) == 0 {
		return 0
	}
	term, err := strconv.ParseUint(v[0], 10, 64)
	if err != nil {
		return 0
	}
	return term
}

func errMetadata(key string, v []string) error {
	return status.Error(codes.InvalidArgument, fmt.Sprintf("invalid %s metadata on a forwarded call: %q", key, v))
}

// DropNodeMetadata removes the NodeMetadata keys from a client's call. In the usual case there are
// none, and it returns ctx itself.
func DropNodeMetadata(ctx context.Context) context.Context {
	sent := func(key string) bool { return len(metadata.ValueFromIncomingContext(ctx, key)) > 0 }
	if !slices.ContainsFunc(NodeMetadata, sent) {
		return ctx
	}
	md, _ := metadata.FromIncomingContext(ctx) // a copy
	for _, key := range NodeMetadata {
		md.Delete(key)
	}
	return metadata.NewIncomingContext(ctx, md)
}

// AsOperator marks a call as coming from the control socket.
func AsOperator(ctx context.Context) context.Context {
	md, _ := metadata.FromIncomingContext(ctx) // a copy
	if md == nil {
		md = metadata.MD{}
	}
	md.Set(OperatorKey, "true")
	return metadata.NewIncomingContext(ctx, md)
}

// ClientAuthority gives a forwarded call the authority that its client used, in place of the peer
// address.
func ClientAuthority(ctx context.Context) context.Context {
	used := metadata.ValueFromIncomingContext(ctx, AuthorityKey)
	if len(used) == 0 {
		return ctx
	}
	md, _ := metadata.FromIncomingContext(ctx) // a copy
	md.Set(":authority", used...)
	return metadata.NewIncomingContext(ctx, md)
}

// ForwardedBy returns the name of the node that forwarded the call, or "" if it wasn't forwarded.
func ForwardedBy(ctx context.Context) string {
	if by := metadata.ValueFromIncomingContext(ctx, ForwardedKey); len(by) > 0 {
		return by[0]
	}
	return ""
}

func wasForwarded(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, ForwardedKey)) > 0
}

// StreamAge returns the age of a stream when the other node forwarded it, or 0 if it wasn't
// forwarded.
func StreamAge(ctx context.Context) time.Duration {
	v := metadata.ValueFromIncomingContext(ctx, ageKey)
	if len(v) == 0 || !wasForwarded(ctx) {
		return 0
	}
	ms, err := strconv.ParseInt(v[0], 10, 64)
	if err != nil || ms < 0 {
		return 0
	}
	return time.Duration(ms) * time.Millisecond
}

// ResponseMetadata returns the primary's response metadata without the hop-by-hop keys.
func ResponseMetadata(in metadata.MD) metadata.MD {
	out := metadata.MD{}
	for k, v := range in {
		if strings.HasPrefix(k, "grpc-") || strings.HasPrefix(k, ":") || k == "content-type" || k == AnsweredKey ||
			k == NotDoneKey {
			continue
		}
		out[k] = v
	}
	return out
}
