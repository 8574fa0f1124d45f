package restic

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"sync"
	"time"
)

const (
	// maxFileBytes limits what a request holds in memory. Packs have about 16 MB.
	maxFileBytes = 1 << 30
	// A request to the destination is repeated for retryTime. Then restic is stopped: it would
	// retry for up to 15 minutes, and doesn't know the reason.
	retryTime, retryDelay = 4 * time.Second, time.Second
	// releaseTimeout delays the return from a canceled call. A lock that remains becomes stale.
	releaseTimeout = 5 * time.Second
)

var route = regexp.MustCompile(`^/(?:(config)|(keys|locks|snapshots|index|data)/([0-9a-f]{64})?)$`)

var errLockLost = errors.New("another process has removed the lock on the repository: check the servers' clocks")

// server implements version 2 of restic's REST protocol, for one process.
type server struct {
	repository *Repository
	job        job
	password   string
	abort      context.CancelCauseFunc

	// locks has the IDs of the process's locks.
	locks sync.Map

	mu          sync.Mutex // guards the fields below
	withheld    *file
	transferred int64
}

func (s *server) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	_, password, _ := req.BasicAuth()
	match := route.FindStringSubmatch(req.URL.Path)
	if subtle.ConstantTimeCompare([]byte(password), []byte(s.password)) != 1 || match == nil ||
		req.ContentLength < 0 || req.ContentLength > maxFileBytes {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	f := file{cmp.Or(match[1], match[2]), match[3], make([]byte, req.ContentLength)}
	if _, err := io.ReadFull(req.Body, f.content); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	ctx := req.Context()
	deadline := time.Now().Add(retryTime)
	body, err := s.answer(req, f)
	for err != nil && !absent(err) && time.Now().Before(deadline) && sleep(ctx, retryDelay) == nil {
		body, err = s.answer(req, f)
	}
	switch {
	case absent(err):
		w.WriteHeader(http.StatusNotFound)
	case err != nil:
		if ctx.Err() == nil { // restic cancels requests that it no longer needs
			s.abort(err)
		}
		w.WriteHeader(http.StatusBadGateway)
	default:
		s.count(len(f.content) + len(body))
		w.Header().Set("Content-Type", "application/vnd.x.restic.rest.v2")
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		_, _ = w.Write(body) // restic reports a short response
	}
}

func (s *server) answer(req *http.Request, f file) ([]byte, error) {
	ctx := req.Context()
	switch {
	case f.id == "" && f.kind != config:
		return s.list(ctx, f.kind)
	case req.Method == http.MethodGet || req.Method == http.MethodHead:
		return s.read(ctx, f, req.Header.Get("Range"))
	case !s.job.writes:
		return nil, errReadOnly
	case req.Method == http.MethodDelete:
		return nil, s.remove(ctx, f)
	case f.kind == snapshots:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.withheld = &f
		return nil, nil
	case f.kind == locks:
		s.locks.Store(f.id, nil)
	}
	return nil, s.repository.put(ctx, f)
}

func (s *server) list(ctx context.Context, kind string) ([]byte, error) {
	entries, err := s.repository.list(ctx, kind)
	if err != nil {
		return nil, err
	}
	if parent := s.job.parent; parent != nil && kind == snapshots {
		entries = append(entries, entry{parent.id, int64(len(parent.content))})
	}
	return json.Marshal(entries)
}

func (s *server) read(ctx context.Context, f file, byteRange string) ([]byte, error) {
	if parent := s.job.parent; parent != nil && parent.id == f.id {
		return parent.content, nil
	}
	if byteRange == "" || byteRange == "bytes=0-" {
		return s.repository.get(ctx, f.kind, f.id)
	}
	var first, last int64
	_, err := fmt.Sscanf(byteRange, "bytes=%d-%d", &first, &last)
	if err != nil || first < 0 || last < first || last-first >= maxFileBytes {
		return nil, fmt.Errorf("unsupported range %q", byteRange)
	}
	return s.repository.store.GetRange(ctx, s.repository.name(f.kind, f.id), first, int(last-first+1))
}

func (s *server) remove(ctx context.Context, f file) error {
	if _, own := s.locks.Load(f.id); own {
		if s.snapshot() != nil {
			return nil // Until the snapshot is stored, only the lock protects its data from a prune.
		}
		// restic renews a lock by replacing it, and wouldn't notice that it was gone meanwhile.
		if err := s.checkLock(ctx, f.id); err != nil {
			return err
		}
	}
	if err := s.repository.remove(ctx, f.kind, f.id); err != nil {
		return err
	}
	s.locks.Delete(f.id)
	return nil
}

func (s *server) checkLock(ctx context.Context, id string) error {
	_, err := s.repository.get(ctx, locks, id)
	if absent(err) {
		return errLockLost
	}
	return err
}

func (s *server) snapshot() *file {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.withheld
}

func (s *server) count(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.transferred += int64(bytes)
	if s.job.progress != nil {
		s.job.progress(s.transferred)
	}
}

// commit stores the withheld snapshot, if the repository has been locked all the time.
func (s *server) commit(ctx context.Context) error {
	for id := range s.locks.Range {
		if err := s.checkLock(ctx, id.(string)); err != nil {
			return err
		}
	}
	return s.repository.put(ctx, *s.snapshot())
}

// release removes the remaining locks, also if the process was killed.
func (s *server) release(ctx context.Context) error {
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
	}
	for id := range s.locks.Range {
		if err := s.repository.remove(ctx, locks, id.(string)); err != nil {
			return fmt.Errorf("unlock the repository, which needs the right to delete: %w", err)
		}
	}
	return nil
}
