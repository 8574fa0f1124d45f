package s3store

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	// presignFor allows for as much clock skew as S3 does.
	presignFor = 15 * time.Minute
	// maxListingBytes is far more than a listing of one object.
	maxListingBytes = 1 << 20
)

// hostRequiredCodes are how Huawei, Tencent, Alibaba and Volcengine refuse a bucket in the path. They only
// select the error message: the host name is tried after any refusal.
var hostRequiredCodes = []string{
	"VirtualHostDomainRequired", "PathStyleDomainForbidden", "SecondLevelDomainForbidden", "InvalidPathAccess",
}

// addressing finds out whether the service wants the bucket in the path or in the host name. Each store does
// that by itself, so that a recovery needs no flag that the setup didn't need.
type addressing struct {
	bucket, prefix string
	transport      http.RoundTripper
	// usual has the bucket in the path, except for the few services that minio-go knows.
	usual *minio.Core
	// inHost puts the bucket before the endpoint's host name, and inEndpoint is for an endpoint that
	// begins with the bucket's name already. Each is nil if it doesn't apply.
	inHost, inEndpoint *minio.Core

	chosen atomic.Pointer[minio.Core]
}

func newAddressing(endpoint *url.URL, bucket, prefix string, options minio.Options) (*addressing, error) {
	a := &addressing{bucket: bucket, prefix: prefix, transport: options.Transport}
	var err error
	if a.usual, err = minio.NewCore(endpoint.Host, new(options)); err != nil {
		return nil, err
	}

	// Before a name without a dot, the bucket would form a domain that may be somebody else's.
	isDomain := net.ParseIP(endpoint.Hostname()) == nil && strings.Contains(strings.Trim(endpoint.Hostname(), "."), ".")
	if isDomain && options.BucketLookup != minio.BucketLookupPath {
		options.BucketLookup = minio.BucketLookupDNS
		// A host name that minio-go rejects leaves the client nil.
		if !s3utils.IsVirtualHostSupported(*endpoint, bucket) {
			a.inHost, _ = minio.NewCore(endpoint.Host, new(options))
		}
		if service, ok := strings.CutPrefix(strings.ToLower(endpoint.Host), bucket+"."); ok {
			a.inEndpoint, _ = minio.NewCore(service, new(options))
		}
	}

	if a.inHost == nil && a.inEndpoint == nil {
		a.chosen.Store(a.usual)
	}
	return a, nil
}

// client returns the one that can list the bucket. No other request may be sent before that is known:
// a service can take the bucket for a part of the key, or the reverse, and still report success.
func (a *addressing) client(ctx context.Context) (*minio.Core, error) {
	if c := a.chosen.Load(); c != nil {
		return c, nil
	}

	c, err := a.choose(ctx)
	if err != nil {
		return nil, err
	}
	a.chosen.Store(c)
	return c, nil
}

func (a *addressing) choose(ctx context.Context) (*minio.Core, error) {
	if a.inEndpoint != nil && a.tryHost(ctx, a.inEndpoint) == nil {
		return a.inEndpoint, nil
	}

	err := a.tryListing(ctx, a.usual)
	refusal, refused := errors.AsType[minio.ErrorResponse](err)
	if !refused || a.inHost == nil {
		return a.usual, err
	}

	hostErr := a.tryHost(ctx, a.inHost)
	if hostErr == nil || slices.Contains(hostRequiredCodes, refusal.Code) {
		return a.inHost, hostErr
	}
	return nil, err
}

func (a *addressing) tryListing(ctx context.Context, c *minio.Core) error {
	options := minio.ListObjectsOptions{Prefix: a.prefix, MaxKeys: 1, FetchOwner: new(false)}
	for first := range c.ListObjectsIter(ctx, a.bucket, options) {
		return first.Err
	}
	return ctx.Err() // a canceled listing ends without an error
}

// tryHost also checks the kind of the response. A service that ignores the host name responds with the list
// of all buckets, which minio-go takes for an empty bucket.
func (a *addressing) tryHost(ctx context.Context, c *minio.Core) error {
	if err := a.tryListing(ctx, c); err != nil {
		return err
	}

	query := url.Values{"list-type": {"2"}, "max-keys": {"1"}, "prefix": {a.prefix}}
	signed, err := c.Presign(ctx, http.MethodGet, a.bucket, "", presignFor, query)
	if err != nil {
		return err
	}
	// Unlike http.Client, the transport doesn't put the signed URL into its errors.
	request := &http.Request{Method: http.MethodGet, URL: signed, Header: http.Header{}}
	response, err := a.transport.RoundTrip(request.WithContext(ctx))
	if err != nil {
		return err
	}
	defer response.Body.Close()

	var listing struct {
		XMLName xml.Name `xml:"ListBucketResult"`
	}
	if xml.NewDecoder(io.LimitReader(response.Body, maxListingBytes)).Decode(&listing) != nil {
		return fmt.Errorf("%s doesn't respond with the bucket's objects (HTTP status %d): check the endpoint",
			signed.Host, response.StatusCode)
	}
	return nil
}
