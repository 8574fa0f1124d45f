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
	"sync/atomic"
	"time"

	"kineshim/backup/store"
)

const (
	// maxFileBytes limits what a request holds in memory. Packs have about 16 MB.
	maxFileBytes = 1 << 30
	// releaseTimeout delays the return from a canceled call. A lock that remains becomes stale.
	releaseTimeout = 5 * time.Second
)

var route = regexp.MustCompile(`^/(?:(config)|(keys|locks|snapshots|index|data)/([0-9a-f]{64})?)$`)

var errLockLost = store.Permanent(
	errors.New("another process has removed the lock on the repository: check the servers' clocks"))

// server implements version 2 of restic's REST protocol, for one process.
type server struct {
	repository *Repository
	job        job
	password   string
	abort      context.CancelCauseFunc

	// locks has the IDs of the process's locks. The value is true once a lock's removal has begun.
	locks sync.Map
	// indexes has the IDs of the index files that the process has listed.
	indexes sync.Map
	// shortPacks has the size of each pack that is known to be truncated or missing, as an int64.
	shortPacks sync.Map
	// reached is true once the destination has answered a request.
	reached atomic.Bool
	// inOutage is true from the report of an outage until the destination's next answer.
	inOutage atomic.Bool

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
	var body []byte
	err := s.retry(ctx, func() (err error) {
		body, err = s.answer(req, f)
		return err
	})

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
		s.locks.Store(f.id, false)
	}
	return nil, s.repository.put(ctx, f)
}

func (s *server) list(ctx context.Context, kind string) ([]byte, error) {
	entries, err := s.repository.list(ctx, kind)
	if err != nil {
		return nil, err
	}
	if s.job.needsAll {
		if err := s.repository.requireUnarchived(ctx, kind, entries); err != nil {
			return nil, err
		}
	}
	if kind == index {
		for _, e := range entries {
			s.indexes.Store(e.ID, nil)
		}
	}
	if parent := s.job.parent; parent != nil && kind == snapshots {
		entries = append(entries, entry{ID: parent.id, Size: int64(len(parent.content))})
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
		return nil, store.Permanent(fmt.Errorf("unsupported range %q", byteRange))
	}
	if s.job.salvages && f.kind == data {
		return s.readPack(ctx, f.id, first, int(last-first+1))
	}
	return s.repository.store.GetRange(ctx, s.repository.name(f.kind, f.id), first, int(last-first+1))
}

func (s *server) remove(ctx context.Context, f file) error {
	if removing, own := s.locks.Load(f.id); own && !removing.(bool) {
		if s.snapshot() != nil {
			return nil // Until the snapshot is stored, only the lock protects its data from a prune.
		}
		// restic renews a lock by replacing it, and wouldn't notice that it was gone meanwhile.
		if err := s.checkLock(ctx, f.id); err != nil {
			return err
		}
		// If the response to the removal is lost, its repeat must not take the lock for stolen.
		s.locks.Store(f.id, true)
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
