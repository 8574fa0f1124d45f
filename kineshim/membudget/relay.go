package membudget

import (
	"context"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Relay runs a call whose response another server builds: the primary for a standby, or the endpoint
// for the JSON gateway. The call sends Allowance with the request. If the response would be larger,
// that server does nothing and returns its size. Relay then claims the memory and repeats the call.
// Releases up to 0.3 ignore the allowance.
func Relay(ctx context.Context, call func() error) error {
	r := reservationOf(ctx)
	if r == nil {
		return call()
	}
	defer func() { r.relayed = 0 }()
	for r.relayed = LargeResponse; ; {
		err := call()
		need := neededAllowance(err)
		if need <= r.relayed {
			return err
		}
		// The margin covers keys that are written meanwhile.
		r.relayed = max(need, min(need+need/4, r.most))
		if err := Claim(ctx, r.relayed); err != nil {
			return err
		}
	}
}

// Allowance returns how many bytes the reservation in ctx can take now and could ever take, as gRPC
// metadata. It is nil outside Relay.
func Allowance(ctx context.Context) []string {
	r := reservationOf(ctx)
	if r == nil || r.relayed == 0 {
		return nil
	}
	return []string{strconv.FormatInt(r.relayed, 10), strconv.FormatInt(r.most, 10)}
}

// StreamAllowance is Allowance for a stream, whose messages can't be requested again.
func StreamAllowance(ctx context.Context) []string {
	r := reservationOf(ctx)
	if r == nil {
		return nil
	}
	most := strconv.FormatInt(r.most, 10)
	return []string{most, most}
}

// limitTo applies an Allowance. A malformed one leaves this server's own limits.
func (r *Reservation) limitTo(allowance []string) {
	if len(allowance) != 2 {
		return
	}
	allowed, errAllowed := strconv.ParseInt(allowance[0], 10, 64)
	most, errMost := strconv.ParseInt(allowance[1], 10, 64)
	if errAllowed == nil && errMost == nil {
		r.allowed, r.most = allowed, min(r.most, most)
	}
}

// Received counts a relayed message, in place of whatever the reservation in ctx held, until the next
// message or Release. It doesn't wait: the message is already in memory.
func Received(ctx context.Context, size int64) {
	r := reservationOf(ctx)
	if r == nil {
		return
	}
	var c charge
	if size >= LargeResponse {
		c = r.chargeFor(size * r.terms.Copies)
		c.building = false
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	if !r.released {
		r.charge.replace(c)
	}
}

func allowanceNeeded(bytes int64) error {
	s, err := status.New(codes.ResourceExhausted, "etcdserver: the response exceeds the caller's allowance").
		WithDetails(wrapperspb.Int64(bytes))
	if err != nil {
		return err
	}
	return s.Err()
}

// neededAllowance returns the size in an error from allowanceNeeded, and 0 for any other.
func neededAllowance(err error) int64 {
	if status.Code(err) != codes.ResourceExhausted {
		return 0
	}
	for _, detail := range status.Convert(err).Details() {
		if bytes, ok := detail.(*wrapperspb.Int64Value); ok {
			return bytes.Value
		}
	}
	return 0
}
