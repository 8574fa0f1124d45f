package restic

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/backup/destination"
	"kineshim/backup/store"
	"kineshim/backup/store/storetest"
	"kineshim/testkit/testenv"
)

// outage begins with the first request that it matches, and then affects all requests.
type outage struct {
	matches func(*http.Request) bool
	respond http.HandlerFunc
	length  time.Duration
}

// outageFixture has an S3 destination. The function reports whether the outage has begun.
func outageFixture(t *testing.T, o outage) (*fixture, func() bool) {
	s3 := storetest.StartS3(t)
	target, err := url.Parse(s3.URL)
	check(t, err)

	var began atomic.Pointer[time.Time]
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		now := time.Now()
		if o.matches(r) {
			began.CompareAndSwap(nil, &now)
		}
		if since := began.Load(); since != nil && now.Sub(*since) < o.length {
			_, _ = io.Copy(io.Discard, r.Body)
			o.respond(w, r)
			return
		}
		httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)

	to := destination.Options{To: "s3://" + s3.Bucket, Endpoint: front.URL, Credentials: s3.Credentials}
	return newFixture(t, to), func() bool { return began.Load() != nil }
}

func uploadOf(kind string) func(*http.Request) bool {
	return func(r *http.Request) bool {
		return r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/"+kind+"/")
	}
}

func download(r *http.Request) bool { return r.Header.Get("Range") != "" }

func status(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
}

func hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func disconnect(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// slowUplink needs 6 minutes for a megabyte, which is longer than restic's default timeout.
type slowUplink struct{ store.Tree }

func (l slowUplink) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := sleep(ctx, time.Duration(size)*6*time.Minute>>20); err != nil {
		return err
	}
	return l.Tree.Put(ctx, name, content, size)
}

func TestRepository_SurvivesTenMinutesOfOutageAndASlowUplink(t *testing.T) {
	testenv.Long(t, "backup-test")
	t.Parallel()
	const length = 10 * time.Minute

	// The cases only wait, so they all run at once, whatever -parallel says.
	var cases sync.WaitGroup
	defer cases.Wait()
	for name, o := range map[string]outage{
		"upload 503":          {uploadOf(data), status(http.StatusServiceUnavailable), length},
		"upload hangs":        {uploadOf(data), hang, length},
		"snapshot disconnect": {uploadOf(snapshots), disconnect, length},
		"download disconnect": {download, disconnect, length},
		"download 404":        {download, status(http.StatusNotFound), length},
	} {
		cases.Go(func() {
			t.Run(name, func(t *testing.T) {
				f, hasBegun := outageFixture(t, o)
				f.wantRestored(f.backup())
				f.wantFiles(locks, 0)
				if !hasBegun() {
					t.Error("the outage never began")
				}
			})
		})
	}

	t.Run("slow uplink", func(t *testing.T) {
		f := longFixture(t, t.TempDir())
		f.store = slowUplink{f.store}
		f.wantRestored(f.backup())
	})
}

func TestBackup_PermanentErrorFailsQuickly(t *testing.T) {
	testenv.Long(t, "backup-test")
	for code, want := range map[int]string{http.StatusForbidden: "denied", http.StatusInsufficientStorage: "507"} {
		f, _ := outageFixture(t, outage{uploadOf(data), status(code), time.Minute})
		storetest.WantError(t, f.attempt(), want)
	}
}

func TestServer_WaitsOnlyForAnOutageDuringATransfer(t *testing.T) {
	down := syscall.ECONNREFUSED
	for name, c := range map[string]struct {
		reached, failFast, patient bool
		cause, want                error
		lasts, limit               time.Duration
		reports                    int
	}{
		"outage":    {reached: true, cause: down, lasts: 14 * time.Minute, limit: 15 * time.Minute, reports: 1},
		"endless":   {reached: true, cause: down, want: down, lasts: time.Hour, limit: 16 * time.Minute, reports: 1},
		"brief":     {cause: down, lasts: time.Second, limit: retryTime},
		"unreached": {cause: down, want: down, lasts: time.Hour, limit: retryTime},
		"patient":   {patient: true, cause: down, lasts: 14 * time.Minute, limit: 15 * time.Minute, reports: 1},
		"listing":   {reached: true, failFast: true, cause: down, want: down, lasts: time.Hour, limit: retryTime},
		"full":      {reached: true, cause: syscall.ENOSPC, want: syscall.ENOSPC, lasts: time.Hour, limit: retryTime},
	} {
		synctest.Test(t, func(t *testing.T) {
			reports := 0
			r := &Repository{options: Options{Outage: func(error) { reports++ }}}
			s := &server{repository: r, job: job{failFast: c.failFast}}
			s.repository.options.Patient = c.patient
			if c.reached {
				check(t, s.retry(t.Context(), func() error { return nil }))
			}

			began := time.Now()
			err := s.retry(t.Context(), func() error {
				if time.Since(began) < c.lasts {
					return c.cause
				}
				return nil
			})
			if took := time.Since(began); !errors.Is(err, c.want) || took > c.limit || reports != c.reports {
				t.Errorf("%s: got %v after %v and %d reports, want %v within %v and %d reports",
					name, err, took, reports, c.want, c.limit, c.reports)
			}
		})
	}
}
