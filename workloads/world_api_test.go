package workloads

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"time"

	discovery "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"kineshim/internal/timers"
	"kineshim/workloads/rules"
)

// fakeAPI is the API server on a process's machine. It opens no socket.
type fakeAPI struct{ p *process }

type request struct {
	method, resource, name, subresource string
	body                                []byte
}

var (
	apiPath = regexp.MustCompile(`^.*?/v1\w*/(?:namespaces/[^/]+/)?(\w+)/?([^/]*)/?(\w*)$`)

	errNoAPI    = errors.New("connection refused")
	errNotFound = apierrors.NewNotFound(schema.GroupResource{}, "")
	errConflict = apierrors.NewConflict(schema.GroupResource{}, "", errors.New("precondition failed"))
)

func (a fakeAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	path := apiPath.FindStringSubmatch(r.URL.Path)
	q := request{method: r.Method, resource: path[1], name: path[2], subresource: path[3]}
	if r.Body != nil {
		defer r.Body.Close()
		q.body, _ = io.ReadAll(r.Body) // it is in memory
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	body, err := a.serve(r.Context(), q)
	if err != nil {
		a.p.failedAt.Store(new(time.Now()))
	}
	response := httptest.NewRecorder()
	response.Header().Set("Content-Type", "application/json")
	if refusal, ok := errors.AsType[*apierrors.StatusError](err); ok {
		response.WriteHeader(int(refusal.Status().Code))
		status := refusal.Status()
		status.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}
		body = encode(status)
	} else if err != nil {
		return nil, err
	}
	response.Body.Write(body)
	return response.Result(), nil
}

func (a fakeAPI) serve(ctx context.Context, q request) ([]byte, error) {
	if q.method == http.MethodGet {
		return a.read(q)
	}
	if q.resource == "events" {
		return nil, nil
	}
	timers.Sleep(a.p.ctx, locked(a.p, a.beginWrite))
	what := fmt.Sprintf("%s %s/%s %s %s", q.method, q.resource, q.name, q.subresource, q.body)
	return nil, a.p.effectWithin(ctx, what, func() error { return a.write(q) })
}

func (a fakeAPI) beginWrite() (latency time.Duration) {
	w := a.p.w
	a.p.stampCutFile() // it is created just before a write
	if w.writeLatency > 0 {
		w.delayedUntil = time.Now().Add(w.writeLatency)
	}
	return w.writeLatency
}

func (a fakeAPI) read(q request) ([]byte, error) {
	w := a.p.w
	w.mu.Lock()
	defer w.mu.Unlock()
	a.p.awaitThaw()
	if !a.p.hasAPI() {
		return nil, errNoAPI
	}
	if q.resource == "namespaces" && w.forbidsNamespaces {
		return nil, apierrors.NewForbidden(schema.GroupResource{Resource: q.resource}, "", errors.New("RBAC"))
	}
	if q.name == "" {
		return encode(fields{"items": w.list(q.resource)}), nil
	}
	if object := w.find(q.resource, q.name); object != nil {
		return encode(object), nil
	}
	return nil, errNotFound
}

func (a fakeAPI) write(q request) error {
	w := a.p.w
	if !a.p.hasAPI() {
		return errNoAPI
	}
	if w.find(q.resource, q.name) == nil {
		return errNotFound
	}
	switch q.method + " " + q.resource {
	case "PATCH nodes":
		m := w.machine(q.name)
		defer w.checkNodeChange(m, m.node.DeepCopy())
		return patch(w, m.node, q.body)
	case "PATCH pods":
		p := w.pod(q.name)
		if movesPods := a.p.hearsPeer() || w.recent(a.p.heardPeerAt); !movesPods {
			w.checkLeaving(p)
		}
		old := p.Status.Conditions
		defer func() { p.Status.Conditions = mergeConditions(old, p.Status.Conditions) }() // a strategic patch
		return patch(w, &p.Pod, q.body)
	case "PATCH leases":
		w.checkLost(a.p.other(), "release of its lease")
		return patch(w, w.lease, q.body)
	case "PATCH endpointslices":
		s := w.find(q.resource, q.name).(*discovery.EndpointSlice)
		w.checkSilent(a.p.other(), "removal of its endpoints")
		defer w.checkSliceChange(s, s.DeepCopy())
		return patch(w, s, q.body)
	case "DELETE pods":
		return w.deletePod(w.pod(q.name), decode[metav1.DeleteOptions](q.body), false)
	case "POST pods":
		eviction := decode[struct{ DeleteOptions metav1.DeleteOptions }](q.body)
		return w.deletePod(w.pod(q.name), eviction.DeleteOptions, true)
	}
	w.t.Errorf("the fake API server doesn't implement %s %s", q.method, q.resource)
	return errors.ErrUnsupported
}

func (w *world) deletePod(p *pod, o metav1.DeleteOptions, eviction bool) error {
	if o.Preconditions == nil || o.Preconditions.UID == nil {
		w.violate(2, "the deletion of %s names no UID", p.Name)
	} else if *o.Preconditions.UID != p.UID {
		return errConflict
	} else if version := o.Preconditions.ResourceVersion; version != nil && *version != p.ResourceVersion {
		return errConflict
	}
	if eviction && w.budgetExhausted && rules.PodReady(&p.Pod) {
		return apierrors.NewTooManyRequests("disruption budget", 0)
	}
	if len(o.DryRun) > 0 {
		return nil
	}
	forced := o.GracePeriodSeconds != nil && *o.GracePeriodSeconds == 0
	w.checkDeletion(p, eviction, forced)
	p.DeletionTimestamp = new(metav1.Now())
	if forced {
		w.removePod(p)
	}
	return nil
}

// patch applies a JSON merge patch. A strategic one has the same result for a list with one entry.
func patch[T any](w *world, object *T, body []byte) error {
	have := any(object).(metav1.Object)
	want := decode[metav1.PartialObjectMetadata](body)
	if want.ResourceVersion != "" && want.ResourceVersion != have.GetResourceVersion() {
		return errConflict
	}
	if want.UID != "" && want.UID != have.GetUID() {
		return errConflict
	}
	merged := decode[fields](encode(object))
	merge(merged, decode[fields](body))
	*object = decode[T](encode(merged))
	w.touch(have)
	return nil
}

func merge(into, changes fields) {
	for key, value := range changes {
		old, wasMap := into[key].(fields)
		nested, isMap := value.(fields)
		switch {
		case value == nil:
			delete(into, key)
		case wasMap && isMap:
			merge(old, nested)
		default:
			into[key] = value
		}
	}
}

func encode(value any) []byte {
	encoded, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return encoded
}

func decode[T any](encoded []byte) (value T) {
	if err := json.Unmarshal(encoded, &value); err != nil {
		panic(err)
	}
	return value
}
