package storetest

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// S3 is an S3 server in this process, with one bucket in memory. It doesn't check signatures.
type S3 struct {
	// URL is the endpoint.
	URL    string
	Bucket string
	// Credentials is the content of a credentials file.
	Credentials []byte

	server   *httptest.Server
	down     atomic.Bool
	mu       sync.Mutex
	requests map[string]int
}

// StartS3 starts a server on loopback, until the test ends.
func StartS3(t testing.TB) *S3 {
	s := &S3{Bucket: "backups", Credentials: []byte("TESTACCESSKEY\ntest-secret-key\n"), requests: map[string]int{}}
	backend := s3mem.New(s3mem.WithTimeSource(&distinctTimes{start: time.Now()}))
	Check(t, backend.CreateBucket(s.Bucket))
	handler := gofakes3.New(backend).Server()
	s.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.down.Load() {
			panic(http.ErrAbortHandler) // closes the connection
		}
		s.count(r)
		handler.ServeHTTP(w, r)
	}))
	s.URL = s.server.URL
	t.Cleanup(func() {
		s.SetDown(true)
		s.server.Close()
	})
	return s
}

// SetDown makes all connections fail, including open ones, or work again. The data stays.
func (s *S3) SetDown(down bool) {
	if s.down.Store(down); down {
		s.server.CloseClientConnections()
	}
}

func (s *S3) count(r *http.Request) {
	kind := r.Method
	if r.URL.Query().Has("location") {
		kind = "LOCATION"
	} else if kind == http.MethodGet && strings.Trim(r.URL.Path, "/") == s.Bucket {
		kind = "LIST"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests[kind]++
}

// Requests counts the requests served so far: PUT, GET, LIST, DELETE, POST (start and end of a
// multipart upload) and LOCATION (once per client that has no region).
func (s *S3) Requests() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.requests)
}

// distinctTimes gives each version its own millisecond. Unlike S3, gofakes3 lists the oldest first,
// so equal times would reverse their order.
type distinctTimes struct {
	start time.Time
	calls atomic.Int64
}

func (d *distinctTimes) Now() time.Time {
	return d.start.Add(time.Duration(d.calls.Add(1)) * time.Millisecond)
}

func (d *distinctTimes) Since(t time.Time) time.Duration { return d.Now().Sub(t) }
