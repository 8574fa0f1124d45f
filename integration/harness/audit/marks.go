package audit

import (
	"context"
	"fmt"
	"time"

	"kineshim/testkit/wait"
)

const (
	// attemptWithin is the timeout for one attempt of a request that is retried until it succeeds.
	attemptWithin = 5 * time.Second
	// readPage is small, so that reading everything takes many pages.
	readPage = 50
)

// Mark writes a key of its own under the prefix, as part of the record. It retries until the write
// is acknowledged or ctx is canceled. Its revision is later than that of every write known before.
func (r *Recorder) Mark(ctx context.Context, ep Endpoint, prefix string) (Entry, error) {
	return r.insist(ctx, ep, func() Entry {
		key := fmt.Sprintf("%smark/%d", prefix, r.Now())
		return Entry{Op: Create, Key: key, Nonce: key, Compare: Compare{Target: Mod}}
	})
}

// ReadAll lists everything under the prefix as of a revision, or now if that is 0, as part of the
// record. It retries until it gets a response or ctx is canceled.
func (r *Recorder) ReadAll(ctx context.Context, ep Endpoint, prefix string, revision int64) error {
	_, err := r.insist(ctx, ep, func() Entry { return Entry{Op: List, Key: prefix, At: revision, Limit: readPage} })
	return err
}

// insist retries a request until it is acknowledged.
func (r *Recorder) insist(ctx context.Context, ep Endpoint, request func() Entry) (Entry, error) {
	for {
		e := request()
		e.Worker = -1
		done := r.do(ctx, ep, e, attemptWithin)
		if done.Outcome == Acknowledged {
			return done, nil
		}
		if !wait.For(ctx, afterError) {
			return done, fmt.Errorf("%s %s through %s: %s: %w", e.Op, e.Key, ep.Name, done.Error, ctx.Err())
		}
	}
}
