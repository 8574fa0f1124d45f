// Package s3store keeps backups in a bucket of S3 or a compatible service.
package s3store

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"kineshim/backup/store"
	"kineshim/internal/cli/textinput"
)

const (
	awsEndpoint = "https://s3.amazonaws.com"
	// tries covers a connection that the server has closed while it was idle. Callers retry the rest.
	tries = 2
)

// Options describe a place in a bucket. See destination.Options.
type Options struct {
	Bucket, Prefix string
	Endpoint       string
	// Region is requested from the service once if it is empty and not part of the endpoint.
	Region                             string
	PathStyle, SignedPayload, Versions bool
	CA, Credentials                    []byte
}

// Store implements store.Tree. Put replaces an object that exists: many services ignore or reject
// conditional writes.
type Store struct {
	addressing *addressing
	transport  *http.Transport
	keys       keys
	bucket     string
	// prefix is empty or ends with a slash.
	prefix           string
	signed, versions bool
	// readsAllClasses is true for Google, whose class ARCHIVE can be read at once.
	readsAllClasses bool
	// oldest maps names to the version IDs that listings have found.
	oldest sync.Map
}

// New returns the store, without sending a request.
func New(o Options) (*Store, error) {
	k, err := parseKeys(o.Credentials)
	if err != nil {
		return nil, err
	}
	if err := s3utils.CheckValidBucketName(o.Bucket); err != nil {
		return nil, fmt.Errorf("invalid bucket (the server's address belongs in backup.endpoint): %w", err)
	}
	endpoint, err := url.Parse(cmp.Or(o.Endpoint, awsEndpoint))
	if err != nil || endpoint.Scheme != "https" && endpoint.Scheme != "http" {
		return nil, errors.New("the endpoint must be a URL, such as https://s3.example.net")
	}
	s := &Store{keys: k, bucket: o.Bucket, signed: o.SignedPayload, versions: o.Versions}
	s.readsAllClasses = s3utils.IsGoogleEndpoint(*endpoint)
	if prefix := path.Clean("/" + o.Prefix); prefix != "/" {
		s.prefix = prefix[1:] + "/"
	}
	secure := endpoint.Scheme == "https"
	if s.transport, err = newTransport(secure, o.CA); err != nil {
		return nil, err
	}
	options := minio.Options{
		Creds:  credentials.NewStaticV4(k.access, k.secret, k.token),
		Secure: secure, Transport: s.transport, Region: o.Region, MaxRetries: tries,
	}
	if o.PathStyle {
		options.BucketLookup = minio.BucketLookupPath
	}
	if s.addressing, err = newAddressing(endpoint, s.bucket, s.prefix, options); err != nil {
		return nil, fmt.Errorf("invalid endpoint: %w", err)
	}
	return s, nil
}

func newTransport(secure bool, ca []byte) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(secure)
	if err != nil || len(ca) == 0 {
		return transport, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(textinput.Lenient(ca)) {
		return nil, errors.New("the CA file has no certificate in PEM format")
	}
	transport.TLSClientConfig = &tls.Config{RootCAs: roots}
	return transport, nil
}

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return s.get(ctx, name, minio.GetObjectOptions{})
}

// GetRange implements store.Tree.
func (s *Store) GetRange(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+int64(length)-1); err != nil {
		return nil, err
	}
	body, err := s.get(ctx, name, options)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	part := make([]byte, length)
	_, err = io.ReadFull(io.TeeReader(body, store.ProgressWriter(ctx)), part)
	return part, s.explain(ctx, "read "+name, err)
}

func (s *Store) get(ctx context.Context, name string, options minio.GetObjectOptions) (io.ReadCloser, error) {
	if err := store.CheckName(name); err != nil {
		return nil, err
	}
	client, err := s.addressing.client(ctx)
	if err != nil {
		return nil, s.explain(ctx, "read "+name, err)
	}
	if s.versions {
		if options.VersionID, err = s.oldestVersion(ctx, name); err != nil {
			return nil, s.explain(ctx, "read "+name, err)
		}
	}
	// Unlike Client's, Core's GetObject sends its request at once, and no other.
	body, _, _, err := client.GetObject(ctx, s.bucket, s.prefix+name, options)
	switch minio.ToErrorResponse(err).Code {
	case minio.NoSuchKey:
		err = store.ErrNotFound
	case "InvalidObjectState":
		err = store.ErrArchived
	}
	return body, s.explain(ctx, "read "+name, err)
}

func (s *Store) oldestVersion(ctx context.Context, name string) (string, error) {
	if _, known := s.oldest.Load(name); !known {
		if _, err := s.list(ctx, name, "", recursive); err != nil {
			return "", err
		}
	}
	id, known := s.oldest.Load(name)
	if !known {
		return "", store.ErrNotFound
	}
	return id.(string), nil
}

// List implements store.Store.
func (s *Store) List(ctx context.Context) ([]store.Object, error) {
	objects, err := s.list(ctx, "", "", recursive)
	if errors.Is(err, errVolumes) {
		objects, err = s.listByFolder(ctx)
	}
	return objects, s.explain(ctx, "list objects", err)
}

// listByFolder skips store.Volumes. Stopping there wouldn't do: not every service sorts its listings.
func (s *Store) listByFolder(ctx context.Context) (objects []store.Object, _ error) {
	top, err := s.list(ctx, "", "", oneLevel)
	for _, entry := range top {
		if !entry.IsFolder() {
			objects = append(objects, entry)
		} else if !store.InVolumes(entry.Name) {
			below, err := s.list(ctx, entry.Name, "", recursive)
			if err != nil {
				return nil, err
			}
			objects = append(objects, below...)
		}
	}
	return objects, err
}

// ListFolder implements store.Tree.
func (s *Store) ListFolder(ctx context.Context, folder string) ([]store.Object, error) {
	objects, err := s.list(ctx, folder+"/", "", oneLevel)
	return objects, s.explain(ctx, "list "+folder, err)
}

// ListAfter implements store.Store.
func (s *Store) ListAfter(ctx context.Context, name string) ([]store.Object, error) {
	objects, err := s.list(ctx, path.Dir(name)+"/", s.prefix+name, recursive)
	return objects, s.explain(ctx, "list objects", err)
}

// depth is how far a listing descends.
type depth int

const (
	recursive depth = iota
	oneLevel
)

// errVolumes stops a listing of the whole destination.
var errVolumes = errors.New("the listing has reached the volumes' repositories")

// list returns the objects whose names begin with start, and whose keys sort after afterKey.
func (s *Store) list(ctx context.Context, start, afterKey string, d depth) ([]store.Object, error) {
	client, err := s.addressing.client(ctx)
	if err != nil {
		return nil, err
	}

	type version struct {
		id, class string
		size      int64
		modified  int64
	}
	found := map[string]version{}
	options := minio.ListObjectsOptions{
		Prefix: s.prefix + start, StartAfter: afterKey, Recursive: d == recursive,
		WithVersions: s.versions, FetchOwner: new(false),
	}
	for o := range client.ListObjectsIter(ctx, s.bucket, options) {
		if o.Err != nil {
			return nil, o.Err
		}
		store.Progress(ctx)
		name, ours := strings.CutPrefix(o.Key, s.prefix)
		if start == "" && d == recursive && store.InVolumes(name) {
			return nil, errVolumes
		}
		// Web consoles represent folders as empty objects.
		placeholder := strings.HasSuffix(name, "/") && (d == recursive || name == start)
		if !ours || name == "" || placeholder || o.IsDeleteMarker {
			continue
		}
		// Versions come newest first, which decides between those with the same time.
		v := version{o.VersionID, o.StorageClass, o.Size, o.LastModified.UnixMilli()}
		if other, has := found[name]; !has || v.modified <= other.modified {
			found[name] = v
		}
	}
	// A canceled listing ends without an error.
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	objects := make([]store.Object, 0, len(found))
	for name, v := range found {
		objects = append(objects, store.Object{Name: name, Size: v.size, Archived: s.isArchive(v.class)})
		if s.versions {
			s.oldest.Store(name, v.id)
		}
	}
	return objects, nil
}

// archiveClasses are those of AWS, Scaleway, Alibaba, Tencent and Oracle that must be restored before a read.
var archiveClasses = []string{"GLACIER", "DEEP_ARCHIVE", "ARCHIVE", "COLDARCHIVE", "DEEPCOLDARCHIVE"}

func (s *Store) isArchive(class string) bool {
	return !s.readsAllClasses && slices.Contains(archiveClasses, strings.ToUpper(class))
}

// Delete implements store.Store. In a versioned bucket it only adds a delete marker.
func (s *Store) Delete(ctx context.Context, name string) error {
	if err := store.CheckName(name); err != nil {
		return err
	}
	client, err := s.addressing.client(ctx)
	if err != nil {
		return s.explain(ctx, "delete "+name, err)
	}
	err = client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey { // Google's answer
		return nil
	}
	return s.explain(ctx, "delete "+name, err)
}

// Close implements store.Store.
func (s *Store) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}
