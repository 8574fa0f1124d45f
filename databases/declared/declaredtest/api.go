// Package declaredtest has a Kubernetes API with only Secrets and Events, for tests of declared databases.
package declaredtest

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"kineshim/workloads/kube"
)

// ClusterUID is that of the namespace kube-system.
const ClusterUID = "declaredtest"

// API is safe for concurrent use. It fails the test if a labeled Secret is written, or if Secrets are listed
// without a label selector.
type API struct {
	Client *kube.Client
	// Kubeconfig is the path of a file for this server.
	Kubeconfig string
	// Intercept, if set, sees each request first. An error is returned in place of the response.
	Intercept func(*http.Request) *apierrors.StatusError

	t  *testing.T
	mu sync.Mutex
	// secrets and events are by NAMESPACE/NAME.
	secrets       map[string]*core.Secret
	events        map[string]*core.Event
	version       int
	reads, writes int
}

// New starts a server on the loopback address.
func New(t *testing.T) *API {
	a := &API{t: t, secrets: map[string]*core.Secret{}, events: map[string]*core.Event{}}
	mux := http.NewServeMux()
	a.handle(mux, "GET /api/v1/namespaces/kube-system", func(*http.Request) (any, *apierrors.StatusError) {
		return core.Namespace{UID: ClusterUID}, nil
	})
	a.handle(mux, "GET /api/v1/secrets", a.list)
	a.handle(mux, "GET /api/v1/namespaces/{namespace}/secrets", a.list)
	serveObjects(a, mux, "secrets", a.secrets)
	serveObjects(a, mux, "events", a.events)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	var err error
	if a.Client, err = kube.New(&rest.Config{Host: server.URL}); err != nil {
		t.Fatal(err)
	}
	a.Kubeconfig = filepath.Join(t.TempDir(), "kubeconfig")
	text := fmt.Appendf(nil, "{current-context: c, contexts: [{name: c, context: {cluster: c}}], "+
		"clusters: [{name: c, cluster: {server: %q}}]}", server.URL)
	if err := os.WriteFile(a.Kubeconfig, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return a
}

func (a *API) handle(mux *http.ServeMux, pattern string, f func(*http.Request) (any, *apierrors.StatusError)) {
	mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		var answer any
		var failure *apierrors.StatusError
		if a.Intercept != nil {
			failure = a.Intercept(r)
		}

		a.mu.Lock()
		defer a.mu.Unlock()
		if r.Method == http.MethodGet {
			a.reads++
		} else {
			a.writes++
		}
		if failure == nil {
			answer, failure = f(r)
		}

		w.Header().Set("Content-Type", "application/json")
		if failure != nil {
			status := failure.Status()
			status.Kind, status.APIVersion = "Status", "v1"
			w.WriteHeader(int(status.Code))
			answer = status
		}
		_ = json.NewEncoder(w).Encode(answer) // the client may have been killed
	})
}

func (a *API) list(r *http.Request) (any, *apierrors.StatusError) {
	selector, err := labels.Parse(r.FormValue("labelSelector"))
	if err != nil || selector.Empty() {
		a.t.Errorf("Secrets were listed without a valid label selector: %s", r.URL)
		return nil, apierrors.NewBadRequest("label selector")
	}
	limit, _ := strconv.Atoi(r.FormValue("limit")) // 0: none

	var page core.SecretList
	for _, key := range slices.Sorted(maps.Keys(a.secrets)) {
		s := *a.secrets[key]
		inScope := r.PathValue("namespace") == "" || r.PathValue("namespace") == s.Namespace
		if key < r.FormValue("continue") || !inScope || !selector.Matches(labels.Set(s.Labels)) {
			continue
		}
		if limit > 0 && len(page.Items) == limit {
			page.Continue = key
			break
		}
		if strings.Contains(r.Header.Get("Accept"), "as=PartialObjectMetadataList") {
			s = core.Secret{ObjectMeta: s.ObjectMeta}
		}
		page.Items = append(page.Items, s)
	}
	return page, nil
}

func serveObjects[T any, P interface {
	*T
	metav1.Object
	DeepCopy() *T
}](a *API, mux *http.ServeMux, plural string, all map[string]*T) {
	resource := schema.GroupResource{Resource: plural}
	serve := func(r *http.Request) (any, *apierrors.StatusError) {
		body, _ := io.ReadAll(r.Body) // an incomplete one doesn't parse
		var sent metav1.PartialObjectMetadata
		if r.Method != http.MethodGet && json.Unmarshal(body, &sent) != nil {
			return nil, apierrors.NewBadRequest("invalid JSON")
		}
		name := r.PathValue("name")
		if r.Method == http.MethodPost {
			name = sent.Name
		}
		key := r.PathValue("namespace") + "/" + name
		old, exists := all[key]

		next := new(T)
		switch {
		case r.Method == http.MethodPost && exists:
			return nil, apierrors.NewAlreadyExists(resource, name)
		case r.Method == http.MethodPost:
		case !exists:
			return nil, apierrors.NewNotFound(resource, name)
		case r.Method == http.MethodGet:
			return old, nil
		case sent.ResourceVersion != "" && sent.ResourceVersion != P(old).GetResourceVersion():
			return nil, apierrors.NewConflict(resource, name, io.EOF)
		case P(old).GetLabels()["kineshim/database"] != "":
			a.t.Errorf("the labeled Secret %s was changed", key)
		default:
			next = P(old).DeepCopy()
		}

		_ = json.Unmarshal(body, next) // it has parsed above. As in a merge patch, maps keep their other keys
		P(next).SetNamespace(r.PathValue("namespace"))
		a.stamp(P(next))
		all[key] = next
		return next, nil
	}
	path := " /api/v1/namespaces/{namespace}/" + plural
	for _, pattern := range []string{"POST" + path, "GET" + path + "/{name}", "PATCH" + path + "/{name}"} {
		a.handle(mux, pattern, serve)
	}
}

func (a *API) stamp(o metav1.Object) {
	a.version++
	o.SetResourceVersion(strconv.Itoa(a.version))
	if o.GetUID() == "" {
		o.SetUID(types.UID("uid-" + o.GetResourceVersion()))
		o.SetCreationTimestamp(metav1.NewTime(time.Unix(int64(a.version), 0)))
	}
}

// Request returns a labeled Secret. ref is NAMESPACE/NAME, and each setting is name=, extensions=, locale= or
// password= with a value.
func Request(ref string, settings ...string) *core.Secret {
	s := &core.Secret{Labels: map[string]string{"kineshim/database": "true"}, Annotations: map[string]string{}}
	s.Namespace, s.Name, _ = strings.Cut(ref, "/")
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		if key == "password" {
			s.Data = map[string][]byte{key: []byte(value)}
		} else {
			s.Annotations["kineshim/database-"+key] = value
		}
	}
	return s
}

// Put creates or updates a Secret, as its user would.
func (a *API) Put(s *core.Secret) {
	a.mu.Lock()
	defer a.mu.Unlock()
	key := s.Namespace + "/" + s.Name
	s = s.DeepCopy()
	if old := a.secrets[key]; old != nil {
		s.UID, s.CreationTimestamp = old.UID, old.CreationTimestamp
	}
	a.stamp(s)
	a.secrets[key] = s
}

// Delete deletes the Secret NAMESPACE/NAME, or all that a NAMESPACE has.
func (a *API) Delete(ref string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.secrets, func(key string, s *core.Secret) bool { return key == ref || s.Namespace == ref })
	maps.DeleteFunc(a.events, func(_ string, e *core.Event) bool { return e.Namespace == ref })
}

// Secrets returns copies of all, by NAMESPACE/NAME.
func (a *API) Secrets() map[string]*core.Secret {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := map[string]*core.Secret{}
	for key, s := range a.secrets {
		all[key] = s.DeepCopy()
	}
	return all
}

// Events returns "TYPE REASON: MESSAGE" for the Secrets that exist, by NAMESPACE/NAME, with a line for each Event.
func (a *API) Events() map[string]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := map[string]string{}
	for _, e := range a.events {
		key := e.Namespace + "/" + e.InvolvedObject.Name
		if s := a.secrets[key]; s != nil && s.UID == e.InvolvedObject.UID {
			all[key] += fmt.Sprintf("%s %s: %s\n", e.Type, e.Reason, e.Message)
		}
	}
	return all
}

// TakeCounts returns the number of requests since its last call.
func (a *API) TakeCounts() (reads, writes int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	reads, writes = a.reads, a.writes
	a.reads, a.writes = 0, 0
	return reads, writes
}
