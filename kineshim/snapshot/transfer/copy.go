package transfer

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"time"

	"kineshim/k3s/k3sdata"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/opener"
)

const copyBufferBytes = 256 << 10

// Copy is a point-in-time copy of a source, in an unlinked file.
type Copy struct {
	file    *os.File
	Size    int64
	Header  snapshot.Header
	Kinds   Kinds
	Cluster k3sdata.Cluster
	Newest  opener.Newest
	Large   LargeObjects
	Omitted []string
	// Took is how long the source was open.
	Took time.Duration
}

// NewCopy returns an empty copy. Call Close.
func NewCopy() (*Copy, error) {
	file, err := TempFile()
	if err != nil {
		return nil, err
	}
	return &Copy{file: file, Kinds: Kinds{}}, nil
}

// Close deletes the copy.
func (c *Copy) Close() { _ = c.file.Close() } // the content isn't needed any more

// Fill copies and examines the content in a single pass, so that its source is in use as briefly as
// possible. It reports its progress in keys.
func (c *Copy) Fill(ctx context.Context, content *snapshot.Content, progress func(done, of int64)) (err error) {
	c.Header, c.Omitted = content.Header, content.Omitted
	if c.Header.Keys == 0 {
		return errNoKeys
	}

	var read int64
	observeRows(content, func(r snapshot.Row) {
		c.Kinds.add(r)
		c.Cluster.Add(r.Key, r.Value, r.Mod)
		c.Newest.Add(r.Key, r.Value)
		c.Large.add(r)
		read++
		progress(read, c.Header.Keys)
	})

	w := bufio.NewWriterSize(c.file, copyBufferBytes)
	if err := content.Write(ctx, w); err != nil {
		return ExplainFullDisk(err)
	}
	if err := w.Flush(); err != nil {
		return ExplainFullDisk(err)
	}
	c.Size, err = c.file.Seek(0, io.SeekCurrent)
	return err
}

// observeRows makes the content call observe for each row that is read from it.
func observeRows(content *snapshot.Content, observe func(snapshot.Row)) {
	rows := content.Rows
	content.Rows = func(ctx context.Context, yield func(snapshot.Row) error) error {
		return rows(ctx, func(r snapshot.Row) error {
			observe(r)
			return yield(r)
		})
	}
}

// Write writes the copy as a snapshot; see Data.
func (c *Copy) Write(_ context.Context, to io.Writer) error {
	_, err := io.Copy(to, io.NewSectionReader(c.file, 0, c.Size))
	return err
}

// errNoKeys means that the source's tables exist but are empty.
var errNoKeys = errors.New("it contains no keys. If it is a copy of k3s's state.db, stop k3s and copy state.db-wal " +
	"too, or import the original file")

// CheckComplete returns why the source can't be a complete Kubernetes datastore.
func (c *Copy) CheckComplete(src *Source) error {
	if c.Kinds["namespaces"].Keys > 0 {
		return nil
	}
	text := "it contains no namespaces, but every Kubernetes cluster has some"
	if src.Found != nil && src.Found.Kind == opener.SQLite {
		text += ". Was state.db copied without state.db-wal, which may hold most of the data? Import the original file, " +
			"or stop k3s and copy both"
	}
	return errors.New(text + "; if it is complete, add --incomplete")
}

// Import throughput as measured on two cores, rounded down.
const (
	keysPerSecond  = 3_000
	bytesPerSecond = 5 << 20
)

// Estimate returns how long the import of the copy takes, including verification.
func (c *Copy) Estimate() time.Duration {
	return c.Took + time.Second + time.Duration(max(c.Header.Keys*int64(time.Second)/keysPerSecond,
		c.Size*int64(time.Second)/bytesPerSecond))
}
