// Package archive reads and writes the objects of a backup in a store.
package archive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"kineshim/backup/catalog"
	"kineshim/backup/destination"
	"kineshim/backup/envelope"
	"kineshim/backup/scratch"
	"kineshim/backup/store"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
)

// Archive is a destination with its key. It is safe for concurrent use.
type Archive struct {
	Store store.Store
	Key   *envelope.Key
	// TempDir holds large objects until they are uploaded, and the data of a restore.
	TempDir string
}

// FromConfig opens a destination. keyFile has the servers' key or the recovery key. The caller
// closes the store.
func FromConfig(ctx context.Context, c config.Backup, keyFile, tempDir string) (*Archive, error) {
	text, err := fsutil.Within(fsutil.ExternalTimeout, "read", keyFile, fsutil.ReadFile)
	if err != nil {
		return nil, fmt.Errorf("read the backup key: %w", err)
	}
	a := &Archive{TempDir: tempDir}
	if a.Key, err = envelope.ParseKey(text); err != nil {
		return nil, fmt.Errorf("%s: %w", keyFile, err)
	}
	o, err := destination.Read(c)
	if err == nil {
		a.Store, err = destination.Open(ctx, o)
	}
	return a, err
}

// ErrMissing is wrapped by the error for an object that doesn't exist.
var ErrMissing = errors.New("missing")

// ErrUpload is wrapped by Put's error if the destination has refused the object.
var ErrUpload = errors.New("upload")

// IsLost reports whether an error is about an object that is missing or damaged, so that a retry
// won't help.
func IsLost(err error) bool { return errors.Is(err, ErrMissing) || errors.Is(err, envelope.ErrDamaged) }

// IsUnreadable is IsLost, or about an object that is archived. A new backup replaces either. But a restore must
// not settle for older data because of an archived object, which the operator can get back.
func IsUnreadable(err error) bool { return IsLost(err) || errors.Is(err, store.ErrArchived) }

// List returns the objects that are ours.
func (a *Archive) List(ctx context.Context) (catalog.Catalog, error) {
	return parseListing(a.Store.List(ctx))
}

// ListWithArchived also returns those of the objects that the listing shows as archived.
func (a *Archive) ListWithArchived(ctx context.Context) (all, archived catalog.Catalog, _ error) {
	objects, err := a.Store.List(ctx)
	if all, err = parseListing(objects, err); err != nil {
		return nil, nil, err
	}
	archived, err = parseListing(slices.DeleteFunc(objects, func(o store.Object) bool { return !o.Archived }), nil)
	return all, archived, err
}

// ListSince returns a history's objects that are dated t or later, and perhaps others.
func (a *Archive) ListSince(ctx context.Context, h catalog.History, t time.Time) (catalog.Catalog, error) {
	return parseListing(a.Store.ListAfter(ctx, h.NameAt(t)))
}

func parseListing(objects []store.Object, err error) (catalog.Catalog, error) {
	if err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}
	var c catalog.Catalog
	for _, o := range objects {
		if e, ok := catalog.Parse(o.Name, o.Size); ok {
			c = append(c, e)
		}
	}
	return c, nil
}

// Put stores an object whose body comes from write, and returns its entry with the ID and the size.
// write has returned before the upload begins.
func (a *Archive) Put(ctx context.Context, e catalog.Entry, previous string,
	write func(io.Writer) error) (catalog.Entry, error) {
	e.ID, e.Time = randomID(), e.Time.UTC().Truncate(time.Millisecond)
	if _, ok := catalog.Parse(e.Name(), 0); !ok {
		return e, fmt.Errorf("invalid object name %q", e.Name())
	}
	sealed := scratch.Buffer{Dir: a.TempDir}
	defer sealed.Close()
	if err := a.Key.Seal(&sealed, envelope.Header{Name: e.Name(), Previous: previous}, write); err != nil {
		return e, fmt.Errorf("prepare the %s: %w", e.Kind, err)
	}
	content, err := sealed.Reader()
	if err == nil {
		e.Size = content.Size()
		err = a.Store.Put(ctx, e.Name(), content, e.Size)
	}
	if err != nil {
		return e, fmt.Errorf("%w the %s: %w", ErrUpload, e.Kind, err)
	}
	return e, nil
}

func randomID() string { return strings.ToLower(rand.Text()[:8]) }

// Object is an open object. Its errors name it.
type Object struct {
	envelope.Header
	// Downloaded counts the stored bytes that have been read.
	Downloaded int64
	stored     io.ReadCloser
	body       *envelope.Reader
}

// Open authenticates an object. The caller closes it.
func (a *Archive) Open(ctx context.Context, e catalog.Entry) (*Object, error) {
	stored, err := a.download(ctx, e.Name())
	if errors.Is(err, store.ErrNotFound) {
		return nil, fmt.Errorf("%s is %w", e.Name(), ErrMissing)
	} else if errors.Is(err, store.ErrArchived) {
		return nil, fmt.Errorf("%s is %w", e.Name(), store.ErrArchived)
	} else if err != nil {
		return nil, fmt.Errorf("download %s: %w", e.Name(), err)
	}
	o := &Object{stored: stored}
	if o.body, err = a.Key.Open(counter{stored, &o.Downloaded}, e.Name()); err != nil {
		_ = stored.Close() // only read
		return nil, fmt.Errorf("%s is %w", e.Name(), err)
	}
	o.Header = o.body.Header
	return o, nil
}

func (o *Object) Read(p []byte) (int, error) {
	n, err := o.body.Read(p)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("%s is %w", o.Name, err)
	}
	return n, err
}

// Close releases the connection.
func (o *Object) Close() {
	o.body.Close()
	_ = o.stored.Close() // only read
}

type counter struct {
	io.Reader
	n *int64
}

func (c counter) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	*c.n += int64(n)
	return n, err
}

// Copy writes an object's whole body.
func (a *Archive) Copy(ctx context.Context, to io.Writer, e catalog.Entry) error {
	o, err := a.Open(ctx, e)
	if err != nil {
		return err
	}
	defer o.Close()
	_, err = io.Copy(to, o)
	return err
}

// DumpSettings returns the settings that belong to a dump; nil if it has none.
func (a *Archive) DumpSettings(ctx context.Context, c catalog.Catalog, dump catalog.Entry) ([]byte, error) {
	var body bytes.Buffer
	if e, ok := c.SettingsOf(dump); ok {
		if err := a.Copy(ctx, &body, e); err != nil {
			return nil, err
		}
	}
	return body.Bytes(), nil
}

const (
	// keyTrials is how many objects must reject a key before it counts as wrong.
	keyTrials = 3
	// maxArchivedTrials limits the search for an object that isn't archived. Small ones often aren't.
	maxArchivedTrials = 20
)

// ErrWrongKey is returned by CheckKey.
var ErrWrongKey = errors.New("the backups at this destination were made with another recovery key")

// CheckKey returns ErrWrongKey if the key opens none of the newest objects. If archived objects leave that
// unknown, the error wraps store.ErrArchived.
func (a *Archive) CheckKey(ctx context.Context, c catalog.Catalog) error {
	c = c.Where(func(e catalog.Entry) bool { return e.Kind != catalog.Unreadable })
	c = slices.SortedFunc(slices.Values(c), func(a, b catalog.Entry) int { return b.Time.Compare(a.Time) })
	var verdict error
	trials := 0
	for _, e := range c[:min(len(c), keyTrials+maxArchivedTrials)] {
		switch o, err := a.Open(ctx, e); {
		case err == nil:
			o.Close()
			return nil
		case errors.Is(err, store.ErrArchived):
			verdict = cmp.Or(verdict, err)
			continue
		case errors.Is(err, envelope.ErrWrongKey):
			verdict = ErrWrongKey
		case !IsLost(err):
			return err
		}

		trials++
		if trials == keyTrials {
			break
		}
	}
	return verdict
}
