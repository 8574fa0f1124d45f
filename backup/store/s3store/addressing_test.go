package s3store

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"kineshim/backup/store"
	"kineshim/backup/store/storetest"
)

func refuse(w http.ResponseWriter, code string) {
	w.WriteHeader(http.StatusForbidden)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

func forwardTo(t *testing.T, backend *storetest.S3) http.HandlerFunc {
	target, err := url.Parse(backend.URL)
	storetest.Check(t, err)
	return httputil.NewSingleHostReverseProxy(target).ServeHTTP
}

// onlyByHost is a service at a domain that refuses a bucket in the path with an error code.
func onlyByHost(t *testing.T, backend *storetest.S3, domain, code string) http.HandlerFunc {
	forward := forwardTo(t, backend)
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Host != backend.Bucket+"."+domain {
			refuse(w, code)
			return
		}
		r.URL.Path = "/" + backend.Bucket + r.URL.Path
		forward(w, r)
	}
}

// openAt returns a store whose requests all reach the handler on loopback, whatever their host name.
func openAt(t *testing.T, o Options, endpoint string, handler http.HandlerFunc) *Store {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)

	o.Endpoint = "http://" + endpoint
	s := open(t, o)
	s.transport.Proxy = nil
	s.transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}
	return s
}

func TestStore_FindsWhereTheBucketBelongs(t *testing.T) {
	for name, c := range map[string]struct{ endpoint, domain, code, region string }{
		"host":                   {"s3.test", "s3.test", "VirtualHostDomainRequired", ""},
		"host, unknown code":     {"s3.test:9000", "s3.test:9000", "AccessDenied", "eu-1"},
		"bucket in the endpoint": {"backups.s3.test", "s3.test", "PathStyleDomainForbidden", ""},
		"host, like the bucket":  {"backups.s3.test", "backups.s3.test", "PathStyleDomainForbidden", "eu-1"},
		"path":                   {endpoint: "s3.test"},
		"path, like the bucket":  {endpoint: "backups.s3.test", region: "eu-1"},
	} {
		t.Run(name, func(t *testing.T) {
			backend := storetest.StartS3(t)
			service := forwardTo(t, backend)
			if c.domain != "" {
				service = onlyByHost(t, backend, c.domain, c.code)
			}
			o := fakeOptions(backend, "cluster")
			direct := open(t, o)
			o.Region = c.region
			another := func() *Store { return openAt(t, o, c.endpoint, service) } // any call may be the first

			storetest.Put(t, another(), store.Marker, "{}")
			storetest.Put(t, another(), "a/b", "content")
			storetest.WantContent(t, direct, "a/b", "content")
			storetest.WantContent(t, another(), "a/b", "content")
			storetest.WantList(t, another(), map[string]int64{"a/b": 7})
			storetest.Check(t, another().Delete(t.Context(), "a/b"))
			storetest.WantList(t, direct, nil)
		})
	}
}

// With the bucket in the host name, this service would take the prefix for a bucket.
func TestStore_RefusalDoesNotLeadToAnotherBucket(t *testing.T) {
	backend := storetest.StartS3(t)
	forward := forwardTo(t, backend)
	var denied atomic.Bool
	o := fakeOptions(backend, backend.Bucket)
	o.Bucket, o.Region = "shop", "eu-1"
	s := openAt(t, o, "s3.test", func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/shop") {
			denied.Store(true)
			refuse(w, "AccessDenied")
			return
		}
		forward(w, r)
	})

	storetest.WantError(t, s.Put(t.Context(), "a", strings.NewReader("x"), 1), "access is denied")
	if puts := backend.Requests()["PUT"]; puts != 0 || !denied.Load() {
		t.Errorf("%d uploads, denied = %t; want none after a denial", puts, denied.Load())
	}
}

func TestStore_ExplainsWhyTheHostNameFails(t *testing.T) {
	const remedy = "needs the bucket in the host name"
	for name, c := range map[string]struct {
		endpoint  string
		pathStyle bool
		want      string
	}{
		"wrong key":    {endpoint: "s3.test", want: "secret key is probably wrong"},
		"path_style":   {endpoint: "s3.test", pathStyle: true, want: remedy},
		"address":      {endpoint: "127.0.0.1", want: remedy},
		"single label": {endpoint: "localhost", want: remedy},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{Bucket: "shop", PathStyle: c.pathStyle, Credentials: []byte("ACCESS:SECRET")}
			_, err := openAt(t, o, c.endpoint, func(w http.ResponseWriter, r *http.Request) {
				if strings.HasPrefix(r.Host, "shop.") {
					refuse(w, "SignatureDoesNotMatch")
				} else {
					refuse(w, "VirtualHostDomainRequired")
				}
			}).Get(t.Context(), "a")
			storetest.WantError(t, err, c.want)
		})
	}
}
