package engine

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestErrors_ReportOutcome(t *testing.T) {
	for _, c := range []struct {
		err            error
		notDone, doubt bool
		says           string
	}{
		{nil, false, false, ""},
		{Unavailable("why"), true, false, "etcdserver: no leader: why"},
		{InDoubt("why"), false, true, "etcdserver: no leader: why" + OutcomeUnknown},
		{Unavailable("why" + OutcomeUnknown), false, true, "etcdserver: no leader: why" + OutcomeUnknown},
		{fmt.Errorf("put: %w", Unavailable("why")), true, false, "why"},
		{status.Error(codes.Unavailable, "odd"), false, true, "odd"},
		{status.Error(codes.OutOfRange, "compacted"), false, false, "compacted"},
		{ClientError(errors.New("odd")), false, true, "odd" + OutcomeUnknown},
		{ClientError(Unavailable("why")), true, false, "why"},
		{TimedOut(InDoubt("why"), true, "waited"), false, true, "why; waited" + OutcomeUnknown},
		{TimedOut(Unavailable("why"), false, "waited"), true, false, "why; waited"},
	} {
		if NotDone(c.err) != c.notDone || IsInDoubt(c.err) != c.doubt ||
			!strings.Contains(status.Convert(c.err).Message(), c.says) {
			t.Errorf("%v: not done %v, in doubt %v", c.err, NotDone(c.err), IsInDoubt(c.err))
		}
	}
}

// A member of 0.7.0 has only this text to tell an unknown outcome from a request that it may repeat.
func TestOutcomeUnknown_IsTheReleasedText(t *testing.T) {
	const released = "etcdserver: no leader: why; whether the request was done is not known"

	if sent := status.Convert(InDoubt("why")).Message(); sent != released {
		t.Errorf("InDoubt() sends %q, want %q", sent, released)
	}
	if received := Unavailable(released); NotDone(received) || !IsInDoubt(received) {
		t.Errorf("Unavailable(%q) doesn't leave the outcome unknown", released)
	}
}
