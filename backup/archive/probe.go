package archive

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"kineshim/backup/catalog"
	"kineshim/backup/store"
)

// markerText is for whoever finds the directory.
const markerText = `{"about": "Encrypted backups of a kineshim cluster. Keep this file: see backup-format.md."}` + "\n"

// probeBytes is more than one chunk of a streamed S3 upload, whose framing some servers store.
const probeBytes = 100 << 10

const probePrefix = "kineshim-test-"

// HasMarker reports whether the destination has been set up.
func (a *Archive) HasMarker(ctx context.Context) (bool, error) {
	r, err := a.Store.Get(ctx, store.Marker)
	switch {
	case errors.Is(err, store.ErrNotFound), errors.Is(err, store.ErrNoMarker):
		return false, nil
	case errors.Is(err, store.ErrArchived):
		return true, nil
	case err != nil:
		return false, err
	}
	return true, r.Close()
}

// PutMarker sets the destination up.
func (a *Archive) PutMarker(ctx context.Context) error {
	return a.Store.Put(ctx, store.Marker, bytes.NewReader([]byte(markerText)), int64(len(markerText)))
}

// Probe checks that the key fits any backups in the destination, and that an object can be written,
// listed and read. Deleting it may fail, as on an append-only server; undeletable is the reason.
func (a *Archive) Probe(ctx context.Context, cluster string) (undeletable, err error) {
	c, err := a.List(ctx)
	if err != nil {
		return nil, err
	}

	// A cluster must be able to resume its backups, even if all of them have been archived meanwhile.
	err = a.CheckKey(ctx, c)
	if errors.Is(err, store.ErrArchived) {
		if len(c.OfCluster(cluster)) == 0 {
			return nil, fmt.Errorf("the recovery key can't be checked against another cluster's backups: %w. "+
				"Or choose another path", err)
		}
	} else if err != nil {
		return nil, err
	}

	name, content := probePrefix+randomID(), make([]byte, probeBytes)
	rand.Read(content) // never fails
	if err := a.Store.Put(ctx, name, bytes.NewReader(content), probeBytes); err != nil {
		return nil, fmt.Errorf("write a test object: %w", err)
	}
	err = a.readBack(ctx, name, content)
	return a.Store.Delete(ctx, name), err
}

// ProbeFolder checks that an object can be written where a history's next one will go.
func (a *Archive) ProbeFolder(ctx context.Context, h catalog.History) (undeletable, err error) {
	name := string(h) + "/" + probePrefix + randomID()
	if err := a.Store.Put(ctx, name, strings.NewReader(name), int64(len(name))); err != nil {
		return nil, fmt.Errorf("write a test object to %s: %w", h, err)
	}
	return a.Store.Delete(ctx, name), nil
}

func (a *Archive) readBack(ctx context.Context, name string, content []byte) error {
	r, err := a.Store.Get(ctx, name)
	if err != nil {
		return fmt.Errorf("read the test object: %w", err)
	}
	defer r.Close()
	read, err := io.ReadAll(io.LimitReader(r, 2*probeBytes))
	if err != nil {
		return fmt.Errorf("read the test object: %w", err)
	}
	if !bytes.Equal(read, content) {
		return errors.New("the destination has altered the test object: don't use it, or try without --signed-payload")
	}
	listed, err := a.Store.List(ctx)
	isProbe := func(o store.Object) bool { return o.Name == name && o.Size == probeBytes }
	if err == nil && !slices.ContainsFunc(listed, isProbe) {
		err = errors.New("the destination doesn't list the test object")
	}
	return err
}
