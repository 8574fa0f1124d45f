package archive

import (
	"context"
	"errors"
	"io"
	"time"

	"kineshim/backup/store"
	"kineshim/internal/timers"
)

const (
	// downloadRetries limits the attempts in a row that get no further.
	downloadRetries = 3
	// firstRetryPause doubles with each of them.
	firstRetryPause = time.Second
)

// download reads an object, and opens it again if the connection breaks. Objects never change, so it
// skips what it has already delivered.
type download struct {
	ctx   context.Context
	store store.Store
	name  string

	body     io.ReadCloser // nil after a failure
	offset   int64
	failures int
}

func (a *Archive) download(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{ctx: ctx, store: a.Store, name: name}
	for {
		err := d.open()
		if err == nil {
			return d, nil
		}
		if !d.mayRetry(err) {
			return nil, err
		}
	}
}

func (d *download) open() error {
	body, err := d.store.Get(d.ctx, d.name)
	if err != nil {
		return err
	}
	d.body = body
	if _, err = io.CopyN(io.Discard, body, d.offset); err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// mayRetry closes the connection, and pauses if another attempt could help.
func (d *download) mayRetry(err error) bool {
	_ = d.Close() // it has failed already
	d.failures++
	isFinal := errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrNoMarker) || errors.Is(err, store.ErrArchived)
	return d.failures <= downloadRetries && !isFinal && timers.Sleep(d.ctx, firstRetryPause<<(d.failures-1))
}

func (d *download) Read(p []byte) (n int, err error) {
	for {
		if err = nil; d.body == nil {
			err = d.open()
		}
		if err == nil {
			n, err = d.body.Read(p)
		}
		if n > 0 { // an error comes again with the next read
			d.offset, d.failures = d.offset+int64(n), 0
			return n, nil
		}
		if err == nil || err == io.EOF || !d.mayRetry(err) {
			return 0, err
		}
	}
}

func (d *download) Close() error {
	body := d.body
	if d.body = nil; body == nil {
		return nil
	}
	return body.Close()
}
