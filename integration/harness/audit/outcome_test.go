package audit

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func failed(err error) Outcome {
	var e Entry
	e.fail(err)
	return e.Outcome
}

func TestOutcome_OnlyServerErrorProvesNotApplied(t *testing.T) {
	for _, test := range []struct {
		err  error
		want Outcome
	}{
		{status.Error(codes.Unavailable, "etcdserver: no leader: no primary is known"), Refused},
		{status.Error(codes.Unavailable, "etcdserver: no leader: forwarding to x: lost"+outcomeUnknown), Unknown},
		{status.Error(codes.ResourceExhausted, "etcdserver: too many requests"), Refused},
		{status.Error(codes.Unavailable, "error reading from server: EOF"), Unknown},
		{status.Error(codes.Unavailable, "connection error: desc = connection refused"), Unknown},
		{status.Error(codes.DeadlineExceeded, "context deadline exceeded"), Unknown},
		{status.Error(codes.DeadlineExceeded, "etcdserver: request timed out"), Unknown},
		{status.Error(codes.Internal, "etcdserver: what"), Unknown},
		{context.Canceled, Unknown},
		{malformedError{"x"}, Unknown},
		{errors.New("x"), Unknown},
	} {
		if have := failed(test.err); have != test.want {
			t.Errorf("%v: %s, not %s", test.err, have, test.want)
		}
	}
}

func TestOutcome_UnknownTextMatchesKineshim(t *testing.T) {
	files, err := filepath.Glob("../../../kineshim/engine/*.go")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(b), `OutcomeUnknown = "`+outcomeUnknown+`"`) {
			return
		}
	}
	t.Errorf("engine.OutcomeUnknown is no longer %q", outcomeUnknown)
}
