package audit

import (
	"context"
	"errors"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// outcomeUnknown is the suffix of the error for a request that may have been applied:
	// engine.OutcomeUnknown.
	outcomeUnknown = "; whether the request was done is not known"
	// fromServer is the prefix of all errors from a server. Others come from the client's own side
	// of the connection.
	fromServer = "etcdserver: "
	// malformed is the code for invalid responses.
	malformed = "Malformed"
)

// malformedError is an invalid response.
type malformedError struct{ what string }

func (e malformedError) Error() string { return "malformed answer: " + e.what }

// refusals are the codes with which a server refuses a request without acting on it.
var refusals = map[codes.Code]bool{
	codes.Unavailable: true, codes.ResourceExhausted: true, codes.InvalidArgument: true, codes.FailedPrecondition: true,
	codes.OutOfRange: true, codes.Unimplemented: true, codes.PermissionDenied: true, codes.Unauthenticated: true,
}

// fail records an error. A refusal by the server claims that nothing was applied, unless it
// mentions an unknown outcome. The claim is trusted, so that Check finds false claims.
func (e *Entry) fail(err error) {
	code, text := codeOf(err), status.Convert(err).Message()
	e.Outcome, e.Code, e.Error = Unknown, code.String(), err.Error()
	if refusals[code] && strings.HasPrefix(text, fromServer) && !strings.HasSuffix(text, outcomeUnknown) {
		e.Outcome = Refused
	}
	if errors.As(err, &malformedError{}) {
		e.Code = malformed
	}
}

// codeOf returns the gRPC code of an etcd client's error.
func codeOf(err error) codes.Code {
	if etcd, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		return etcd.Code()
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return status.FromContextError(err).Code()
	}
	return status.Code(err)
}
