package transfer

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"kineshim/kineshim/snapshot"
)

// Data writes all keys in the format that nodes restore. It may be called more than once.
type Data func(context.Context, io.Writer) error

// Pipe streams the data, until stop is called.
func (data Data) Pipe(ctx context.Context) (_ io.Reader, stop func()) {
	reader, writer := io.Pipe()
	written := make(chan struct{})
	go func() { // exits once the reader is closed; stop waits for it
		defer close(written)
		writer.CloseWithError(data(ctx, writer)) // nil: EOF
	}()
	return reader, func() {
		_ = reader.Close() // never returns an error
		<-written
	}
}

// AbsentKeys returns those of the keys that the data lacks. It reads no further than the last one.
func (data Data) AbsentKeys(ctx context.Context, keys []string) ([]string, error) {
	reader, stop := data.Pipe(ctx)
	defer stop()
	in, err := snapshot.NewReader(reader)
	if err != nil {
		return nil, err
	}

	absent, last := slices.Clone(keys), slices.Max(keys)
	for {
		rec, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return absent, nil
		case err != nil:
			return nil, err
		case rec.Row == nil:
		case rec.Row.Key > last:
			return absent, nil
		default:
			absent = slices.DeleteFunc(absent, func(key string) bool { return key == rec.Row.Key })
		}
	}
}

// WithKeys returns the data with further keys, which it must lack.
func (data Data) WithKeys(values map[string][]byte) Data {
	if len(values) == 0 {
		return data
	}
	return func(ctx context.Context, to io.Writer) error {
		reader, stop := data.Pipe(ctx)
		defer stop()
		return copyWithKeys(to, reader, values)
	}
}

// copyWithKeys copies a snapshot, and inserts keys that it lacks. They get the snapshot's own
// revision, so that --keep-revision keeps it. The copy only gets its checksum after the original's
// has been verified.
func copyWithKeys(to io.Writer, from io.Reader, values map[string][]byte) error {
	in, err := snapshot.NewReader(from)
	if err != nil {
		return err
	}
	header := in.Header()
	header.Keys += int64(len(values))
	header.Revision = max(header.Revision, 1)
	out, err := snapshot.NewWriter(to, header)
	if err != nil {
		return err
	}

	pending := slices.Sorted(maps.Keys(values))
	for {
		rec, err := in.Next()
		atEnd := errors.Is(err, io.EOF)
		if err != nil && !atEnd {
			return err
		}
		if rec.Lease != nil {
			if err := out.Lease(*rec.Lease); err != nil {
				return err
			}
			continue
		}

		for ; len(pending) > 0 && (atEnd || pending[0] < rec.Row.Key); pending = pending[1:] {
			key := pending[0]
			row := snapshot.Row{Key: key, Value: values[key], Create: header.Revision, Mod: header.Revision, Version: 1}
			if err := out.Row(row); err != nil {
				return err
			}
		}

		if atEnd {
			return out.Close()
		}
		if err := out.Row(*rec.Row); err != nil {
			return err
		}
	}
}
