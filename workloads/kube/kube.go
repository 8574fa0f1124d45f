// Package kube is a small client for the Kubernetes API, on client-go's REST client. The generated
// clientset would link every API group.
package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path"
	"syscall"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
)

const (
	// requestTimeout is longer than a failover of the datastore, for which the API server waits.
	requestTimeout = 10 * time.Second
	// pageSize limits the memory for one response.
	pageSize = "200"
)

// FieldManager is the name under which Kubernetes records our changes.
const FieldManager = "kineshim"

// Resource is a kind of object, optionally limited to a namespace.
type Resource struct {
	// API is the path of the group and version, such as /apis/apps/v1.
	API, Plural, Namespace string
}

// The resources that several packages use.
var (
	Nodes       = Resource{API: "/api/v1", Plural: "nodes"}
	Namespaces  = Resource{API: "/api/v1", Plural: "namespaces"}
	Pods        = Resource{API: "/api/v1", Plural: "pods"}
	Deployments = Resource{API: "/apis/apps/v1", Plural: "deployments"}
)

// In returns the resource in one namespace.
func (r Resource) In(namespace string) Resource {
	r.Namespace = namespace
	return r
}

// path returns the path of the collection, or of an object or its subresource.
func (r Resource) path(name string) string {
	if r.Namespace == "" {
		return path.Join(r.API, r.Plural, name)
	}
	return path.Join(r.API, "namespaces", r.Namespace, r.Plural, name)
}

// Client is safe for concurrent use. The functions of k8s.io/apimachinery/pkg/api/errors classify
// its errors. A name may include a subresource, as in "node1/status".
type Client struct{ rest *rest.RESTClient }

// New creates a client, and sends no request.
func New(config *rest.Config) (*Client, error) {
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, schema.GroupVersion{Version: "v1"}) // for the Status in errors
	c := rest.CopyConfig(config)
	c.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	c.UserAgent, c.Timeout, c.WarningHandler = FieldManager, requestTimeout, rest.NoWarnings{}
	c.QPS = -1 // the default of five requests per second would delay a rescue
	if c.Proxy == nil {
		c.Proxy = func(*http.Request) (*url.URL, error) { return nil, nil } // the environment's is for webhooks
	}
	client, err := rest.UnversionedRESTClientFor(c)
	if err != nil {
		return nil, fmt.Errorf("create a Kubernetes client: %w", err)
	}
	return &Client{client}, nil
}

// Get returns one object.
func Get[T any](ctx context.Context, c *Client, r Resource, name string) (*T, error) {
	var object T
	if err := send(ctx, "get", r, name, c.rest.Get(), nil, &object); err != nil {
		return nil, err
	}
	return &object, nil
}

// Selector selects objects by their fields and labels. The zero value selects all.
type Selector struct {
	Fields, Labels string
	// MetadataOnly asks the API server to omit everything else.
	MetadataOnly bool
}

// List returns the selected objects, without their managed fields.
func List[T any](ctx context.Context, c *Client, r Resource, s Selector) ([]T, error) {
	var all []T
	for next := ""; ; {
		var page struct {
			Metadata metav1.ListMeta
			Items    []T
		}
		request := c.rest.Get().Param("limit", pageSize).Param("continue", next).
			Param("fieldSelector", s.Fields).Param("labelSelector", s.Labels)
		if s.MetadataOnly {
			request.SetHeader("Accept", "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json")
		}
		if err := send(ctx, "list", r, "", request, nil, &page); err != nil {
			return nil, err
		}
		for i := range page.Items {
			if object, ok := any(&page.Items[i]).(metav1.Object); ok {
				object.SetManagedFields(nil)
			}
		}
		all = append(all, page.Items...)
		if next = page.Metadata.Continue; next == "" {
			return all, nil
		}
	}
}

// Create creates an object. name is "", unless it is a subresource such as "web-1/eviction".
func (c *Client) Create(ctx context.Context, r Resource, name string, object any) error {
	return send(ctx, "create", r, name, c.rest.Post().SetHeader("Content-Type", runtime.ContentTypeJSON), object, nil)
}

// Patch changes an object. A patch that includes metadata.resourceVersion fails with a conflict if
// the object has changed.
func (c *Client) Patch(ctx context.Context, r Resource, name string, how types.PatchType, patch any) error {
	return send(ctx, "patch", r, name, c.rest.Patch(how).Param("fieldManager", FieldManager), patch, nil)
}

// Apply creates the object, or sets the fields that it has. It must include apiVersion and kind.
func (c *Client) Apply(ctx context.Context, r Resource, name string, object any) error {
	request := c.rest.Patch(types.ApplyPatchType).Param("fieldManager", FieldManager).Param("force", "true")
	return send(ctx, "apply", r, name, request, object, nil)
}

// Delete deletes an object.
func (c *Client) Delete(ctx context.Context, r Resource, name string, o metav1.DeleteOptions) error {
	return send(ctx, "delete", r, name, c.rest.Delete().SetHeader("Content-Type", runtime.ContentTypeJSON), o, nil)
}

func send(ctx context.Context, verb string, r Resource, name string, request *rest.Request, in, out any) error {
	if err := roundTrip(ctx, request.AbsPath(r.path(name)), in, out); err != nil {
		if withURL, ok := errors.AsType[*url.Error](err); ok {
			err = withURL.Err
		}
		if isRefusedLocally(err) {
			err = fmt.Errorf("%w: k3s isn't running on this server, or is still starting (systemctl status k3s)", err)
		}
		return fmt.Errorf("%s %s: %w", verb, path.Join(r.Plural, r.Namespace, name), err)
	}
	return nil
}

// isRefusedLocally reports whether nothing listens on the loopback port that was dialed.
func isRefusedLocally(err error) bool {
	dial, ok := errors.AsType[*net.OpError](err)
	if !ok || !errors.Is(dial, syscall.ECONNREFUSED) {
		return false
	}
	address, ok := dial.Addr.(*net.TCPAddr)
	return ok && address.IP.IsLoopback()
}

func roundTrip(ctx context.Context, request *rest.Request, in, out any) error {
	if in != nil {
		body, err := json.Marshal(in)
		if err != nil {
			return err
		}
		request.Body(body)
	}
	// Callers retry with fresh state. client-go would wait 10 s for each refused eviction.
	result := request.MaxRetries(0).Do(ctx)
	if err := result.Error(); err != nil || out == nil {
		return err
	}
	body, _ := result.Raw() // its error is that of Error
	return json.Unmarshal(body, out)
}
