package kineshim

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Metadata that a node adds to a call when it forwards it to the primary.
const (
	// forwardedKey names the node that forwarded the call.
	forwardedKey = "kineshim-forwarded"
	// authorityKey is the address that the client used, which an engine may return as a member's.
	authorityKey = "kineshim-authority"
	// tlsKey: the client used TLS.
	tlsKey = "kineshim-tls"
	// ageKey is how long a stream had lasted when it was forwarded, in milliseconds.
	ageKey = "kineshim-stream-age"
	// commonNameKey is the common name in the client's verified certificate. It may be any text,
	// which is what the suffix -bin is for.
	commonNameKey = "kineshim-common-name-bin"
	// operatorKey: the call came by the control socket.
	operatorKey = "kineshim-operator"
	// epochKey is the epoch of the primary that the call is meant for, as a decimal number.
	epochKey = "kineshim-epoch"
	// attemptKey is the attempt: ID, After and Again, each a value of its own.
	attemptKey = "kineshim-attempt"
)

// nodeMetadata is all that only the other node may send, at the peer address. A client's own is
// dropped.
var nodeMetadata = []string{forwardedKey, authorityKey, tlsKey, ageKey, commonNameKey, operatorKey, epochKey, attemptKey}

// Trailers of the peer address.
const (
	// answeredKey: the error comes from the endpoint, not from the transport.
	answeredKey = "kineshim-answered"
	// notDoneKey: nothing of the request was begun.
	notDoneKey = "kineshim-not-done"
)

// outgoing is the context of a forwarded call. It has the client's metadata and deadline and what
// the primary must know.
func (e *Endpoint) outgoing(ctx context.Context, route Route, a Attempt) context.Context {
	out := e.clientMetadata(ctx)
	setTarget(out, route.Epoch, a)
	return metadata.NewOutgoingContext(ctx, out)
}

// clientMetadata is a client's metadata with what only the node that the client called can know.
func (e *Endpoint) clientMetadata(ctx context.Context) metadata.MD {
	in, _ := metadata.FromIncomingContext(ctx)
	out := metadata.MD{}
	for k, v := range in {
		if !strings.HasPrefix(k, "grpc-") && !strings.HasPrefix(k, ":") {
			out[k] = v
		}
	}
	if authority := in.Get(":authority"); len(authority) > 0 {
		out.Set(authorityKey, authority...)
	}
	if OverTLS(ctx) {
		out.Set(tlsKey, "true")
	}
	out.Set(forwardedKey, e.opt.Node)
	CredentialsOf(ctx).addTo(out)
	return out
}

// addTo adds what only the node that the client called can know. The token is among the client's
// own metadata.
func (c Credentials) addTo(md metadata.MD) {
	if !c.Since.IsZero() {
		md.Set(ageKey, strconv.FormatInt(time.Since(c.Since).Milliseconds(), 10))
	}
	if c.Certified {
		md.Set(commonNameKey, c.CommonName)
	}
	if c.Operator {
		md.Set(operatorKey, "true")
	}
}

// setTarget writes the epoch and the attempt, in place of what a client may have put there.
func setTarget(md metadata.MD, epoch uint64, a Attempt) {
	delete(md, epochKey)
	delete(md, attemptKey)
	if epoch != 0 {
		md[epochKey] = []string{strconv.FormatUint(epoch, 10)}
	}
	if a.ID != 0 {
		md[attemptKey] = []string{strconv.FormatInt(a.ID, 10), strconv.FormatInt(a.After, 10), strconv.FormatBool(a.Again)}
	}
}

// targetOf reads what setTarget has written: 0 and the zero Attempt if there is nothing.
func targetOf(ctx context.Context) (epoch uint64, a Attempt, err error) {
	if v := metadata.ValueFromIncomingContext(ctx, epochKey); len(v) > 0 {
		if epoch, err = strconv.ParseUint(v[0], 10, 64); err != nil {
			return 0, a, errMetadata(epochKey, v)
		}
	}
	v := metadata.ValueFromIncomingContext(ctx, attemptKey)
	if len(v) == 0 {
		return epoch, a, nil
	}
	if len(v) != 3 {
		return 0, a, errMetadata(attemptKey, v)
	}
	var errs [3]error
	a.ID, errs[0] = strconv.ParseInt(v[0], 10, 64)
	a.After, errs[1] = strconv.ParseInt(v[1], 10, 64)
	a.Again, errs[2] = strconv.ParseBool(v[2])
	if errs != [3]error{} || a.ID <= 0 {
		return 0, Attempt{}, errMetadata(attemptKey, v)
	}
	return epoch, a, nil
}

func errMetadata(key string, v []string) error {
	return status.Error(codes.InvalidArgument, fmt.Sprintf("forwarded with metadata %s that cannot be read: %q", key, v))
}

// dropNodeMetadata removes what only the other node may send from a client's metadata. There is
// hardly ever any; then it returns ctx itself.
func dropNodeMetadata(ctx context.Context) context.Context {
	sent := func(key string) bool { return len(metadata.ValueFromIncomingContext(ctx, key)) > 0 }
	if !slices.ContainsFunc(nodeMetadata, sent) {
		return ctx
	}
	md, _ := metadata.FromIncomingContext(ctx) // a copy
	for _, key := range nodeMetadata {
		md.Delete(key)
	}
	return metadata.NewIncomingContext(ctx, md)
}

// asOperator is the context of a call by the control socket.
func asOperator(ctx context.Context) context.Context {
	md, _ := metadata.FromIncomingContext(ctx) // a copy
	if md == nil {
		md = metadata.MD{}
	}
	md.Set(operatorKey, "true")
	return metadata.NewIncomingContext(ctx, md)
}

// clientAuthority gives a forwarded call the authority that its client used, in place of the peer
// address.
func clientAuthority(ctx context.Context) context.Context {
	used := metadata.ValueFromIncomingContext(ctx, authorityKey)
	if len(used) == 0 {
		return ctx
	}
	md, _ := metadata.FromIncomingContext(ctx) // a copy
	md.Set(":authority", used...)
	return metadata.NewIncomingContext(ctx, md)
}

// ForwardedBy is the name of the node that forwarded the call; "" if the client called this one.
func ForwardedBy(ctx context.Context) string {
	if by := metadata.ValueFromIncomingContext(ctx, forwardedKey); len(by) > 0 {
		return by[0]
	}
	return ""
}

func wasForwarded(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, forwardedKey)) > 0
}

// streamAge is how old a stream was when the other node forwarded it; 0 if it begins here.
func streamAge(ctx context.Context) time.Duration {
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

// answerMetadata is the metadata of the primary's answer without what belongs to the hop between
// the nodes.
func answerMetadata(in metadata.MD) metadata.MD {
	out := metadata.MD{}
	for k, v := range in {
		if strings.HasPrefix(k, "grpc-") || strings.HasPrefix(k, ":") || k == "content-type" || k == answeredKey || k == notDoneKey {
			continue
		}
		out[k] = v
	}
	return out
}
