package httpapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/wire"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// jsonBudget limits the bodies of JSON requests in memory, and separately their decoded forms.
	jsonBudget = 32 << 20
	// jsonFree is how much memory a request may use without being counted. Small requests, such as
	// locks that wait for hours, then neither wait for large ones nor delay them.
	jsonFree = 16 << 10
	// jsonObjectCost is the memory of one decoded JSON object: the gateway's message, the endpoint's
	// copy of it, and its part of the response.
	jsonObjectCost = 512
	// jsonByteCost is the number of copies of a value while it is decoded and sent to the endpoint.
	jsonByteCost = 4
	// maxJSONObjects is reached by the largest transaction: an operation is two objects.
	maxJSONObjects = 2*wire.MaxTxnParts + 1
	// jsonWait limits how long a request waits to be decoded.
	jsonWait = 10 * time.Second
)

// jsonBodies limits the memory that requests to the JSON gateway take. Three bytes of JSON can
// decode to hundreds, so a body is read and measured before the gateway sees it.
type jsonBodies struct {
	maxBody, budget  int64
	bodies, decoding *semaphore.Weighted
}

func newJSONBodies(maxRequest int) *jsonBodies {
	maxBody := 2 * int64(maxRequest) // base64 adds 33%
	budget := max(jsonBudget, 2*maxBody)
	return &jsonBodies{maxBody, budget, semaphore.NewWeighted(budget), semaphore.NewWeighted(budget)}
}

// admit reads a request within the server's time and size limits, and passes it on once there is
// memory to decode it. The response has no deadline, since it may be a watch.
func (j *jsonBodies) admit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := &jsonBody{owner: j}
		defer body.release()
		if err := body.fill(w, r); err != nil {
			rejectJSON(w, err)
			return
		}
		control := http.NewResponseController(w)
		if err := errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{})); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		if err := body.reserveDecoding(r.Context()); err != nil {
			rejectJSON(w, err)
			return
		}
		if err := checkRevisions(body.data); err != nil {
			rejectJSON(w, err)
			return
		}
		body.streamed = isStream(r)
		r.Body = io.NopCloser(body)
		next.ServeHTTP(w, r)
	})
}

// rejectJSON sends an error in the gateway's format.
func rejectJSON(w http.ResponseWriter, err error) {
	s, ok := status.FromError(err)
	if !ok {
		s = status.New(codes.InvalidArgument, "kineshim: the request could not be read: "+err.Error())
	}
	code := runtime.HTTPStatusFromCode(s.Code())
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		code = http.StatusRequestEntityTooLarge
	}
	writeJSON(w, code, jsonError(s.Code(), s.Message()))
}

// jsonBody is one request's body, with its shares of both budgets.
type jsonBody struct {
	owner *jsonBodies
	data  []byte
	// streamed means that the messages are passed on one by one, so the memory is free after the
	// last.
	streamed bool

	bodyBytes, decodingBytes int64
	released                 sync.Once
}

// fill reads the body. It reserves memory as the bytes arrive, so that a client can't exhaust the
// budget by announcing large bodies, and it never waits: partial bodies would wait for each other.
func (b *jsonBody) fill(w http.ResponseWriter, r *http.Request) error {
	limit := b.owner.maxBody
	if r.ContentLength > limit {
		return &http.MaxBytesError{Limit: limit}
	}
	from := http.MaxBytesReader(w, r.Body, limit)
	for {
		if len(b.data) == cap(b.data) {
			size := min(max(2*int64(cap(b.data)), bytes.MinRead), limit+1)
			if size > jsonFree {
				if !b.owner.bodies.TryAcquire(size - b.bodyBytes) {
					return engine.ErrTooManyRequests
				}
				b.bodyBytes = size
			}
			b.data = append(make([]byte, 0, size), b.data...)
		}
		n, err := from.Read(b.data[len(b.data):cap(b.data)])
		b.data = b.data[:len(b.data)+n]
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// reserveDecoding waits until there is memory for the decoded request. One that needs more than the
// whole budget runs alone.
func (b *jsonBody) reserveDecoding(ctx context.Context) error {
	objects := countObjects(b.data)
	if objects > maxJSONObjects {
		return rpctypes.ErrGRPCTooManyOps
	}
	cost := min(jsonByteCost*int64(len(b.data))+jsonObjectCost*objects, b.owner.budget)
	if cost <= jsonFree {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, jsonWait)
	defer cancel()
	if b.owner.decoding.Acquire(ctx, cost) != nil {
		return engine.ErrTooManyRequests
	}
	b.decodingBytes = cost
	return nil
}

// Read passes the body to the gateway.
func (b *jsonBody) Read(p []byte) (int, error) {
	if len(b.data) == 0 {
		b.data = nil
		if b.streamed {
			b.release()
		}
		return 0, io.EOF
	}
	n := copy(p, b.data)
	b.data = b.data[n:]
	return n, nil
}

func (b *jsonBody) release() {
	b.released.Do(func() {
		b.owner.bodies.Release(b.bodyBytes)
		b.owner.decoding.Release(b.decodingBytes)
	})
}

// countObjects counts the objects in JSON text without decoding it.
func countObjects(text []byte) (objects int64) {
	inString := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++
		case !inString && c == '{':
			objects++
		}
	}
	return objects
}
