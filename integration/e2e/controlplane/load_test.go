package controlplane

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"

	"kineshim/testkit/wait"
)

const (
	loadNamespace = "load"
	// writers write loadKeys objects each, with loadPause between changes.
	writers   = 4
	loadKeys  = 20
	loadPause = 50 * time.Millisecond
)

var configMaps = schema.GroupVersionResource{Version: "v1", Resource: "configmaps"}

// load creates, changes and deletes objects, and knows what each must hold. It continues while the
// control plane moves or fails, and a client watches it all the time.
type load struct {
	api     dynamic.ResourceInterface
	watched cache.SharedIndexInformer
	stop    context.CancelFunc
	running sync.WaitGroup
	// turn is read-locked while a change is in progress.
	turn sync.RWMutex

	mu     sync.Mutex        // guards what follows
	values map[string]string // what was acknowledged; absent: deleted
	acks   []time.Time
	lost   []string
}

func startLoad(t *testing.T, p *plane) *load {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	l := &load{api: p.client.Resource(configMaps).Namespace(loadNamespace), stop: stop, values: map[string]string{}}
	factory := dynamicinformer.NewFilteredDynamicSharedInformerFactory(p.client, 0, loadNamespace, nil)
	l.watched = factory.ForResource(configMaps).Informer()
	factory.Start(ctx.Done())
	for w := range writers {
		l.running.Go(func() { l.write(ctx, w) })
	}
	t.Cleanup(func() {
		stop()
		l.running.Wait()
		factory.Shutdown()
	})
	return l
}

func (l *load) write(ctx context.Context, writer int) {
	for n := 0; wait.For(ctx, loadPause); n++ {
		name, next := fmt.Sprintf("w%d-%d", writer, rand.IntN(loadKeys)), fmt.Sprintf("%d", n)
		l.mu.Lock()
		last := l.values[name]
		l.mu.Unlock()
		if last != "" && rand.IntN(4) == 0 {
			next = ""
		}
		l.turn.RLock()
		if l.change(ctx, name, last, next) != nil {
			// It may or may not have been applied, which only a read can show.
			next = l.resolve(ctx, name, last, next)
		}
		if ctx.Err() == nil {
			l.acknowledge(name, next)
		}
		l.turn.RUnlock()
	}
}

func (l *load) acknowledge(name, value string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acks = append(l.acks, time.Now())
	if value == "" {
		delete(l.values, name)
	} else {
		l.values[name] = value
	}
}

func (l *load) change(ctx context.Context, name, last, next string) (err error) {
	object := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "v1", "kind": "ConfigMap",
		"metadata": map[string]any{"name": name}, "data": map[string]any{"value": next},
	}}
	switch {
	case next == "":
		err = l.api.Delete(ctx, name, metav1.DeleteOptions{})
	case last == "":
		_, err = l.api.Create(ctx, object, metav1.CreateOptions{})
	default:
		_, err = l.api.Update(ctx, object, metav1.UpdateOptions{})
	}
	return err
}

// resolve reads an object until it gets a response, and returns its value.
func (l *load) resolve(ctx context.Context, name, last, next string) string {
	for ; ; wait.For(ctx, loadPause) {
		now, err := l.read(ctx, name)
		if ctx.Err() != nil {
			return ""
		}
		if err != nil {
			continue
		}
		if now != last && now != next {
			l.report("%s holds %q, neither %q nor %q", name, now, last, next)
		}
		return now
	}
}

func (l *load) read(ctx context.Context, name string) (string, error) {
	object, err := l.api.Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	value, _, err := unstructured.NestedString(object.Object, "data", "value")
	return value, err
}

func (l *load) report(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lost = append(l.lost, fmt.Sprintf(format, args...))
}

// pauseSince returns the longest time without an acknowledged change since an instant.
func (l *load) pauseSince(since time.Time) (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := since
	for _, ack := range l.acks {
		if ack.After(since) {
			longest = max(longest, ack.Sub(last))
			last = ack
		}
	}
	return max(longest, time.Since(last))
}

// waitWrite waits for a change that was acknowledged after the given time.
func (l *load) waitWrite(ctx context.Context, after time.Time) error {
	return wait.Until(ctx, "a write is acknowledged", func() string {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.acks) == 0 || !l.acks[len(l.acks)-1].After(after) {
			return "none since " + after.Format(time.TimeOnly)
		}
		return ""
	})
}

// check pauses the changes, and compares what was acknowledged with what the API lists, and that
// with what the watch has seen.
func (l *load) check(ctx context.Context, t *testing.T) {
	t.Helper()
	l.turn.Lock()
	defer l.turn.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, lost := range l.lost {
		t.Error(lost)
	}
	l.lost = nil
	list, err := l.api.List(ctx, metav1.ListOptions{})
	must(t, err)
	left, revisions := len(l.values), map[string]string{}
	for _, item := range list.Items {
		revisions[item.GetName()] = item.GetResourceVersion()
		// Other maps, such as Kubernetes' own, have no value.
		value, found, _ := unstructured.NestedString(item.Object, "data", "value")
		if found && value != l.values[item.GetName()] {
			t.Errorf("%s holds %q, not %q, which was acknowledged", item.GetName(), value, l.values[item.GetName()])
		}
		if found {
			left--
		}
	}
	if left != 0 || len(l.acks) == 0 {
		t.Errorf("%d acknowledged objects are missing, after %d changes", left, len(l.acks))
	}
	must(t, wait.Until(ctx, "the watch has caught up", func() string {
		for _, item := range l.watched.GetStore().List() {
			o := item.(*unstructured.Unstructured)
			if revisions[o.GetName()] != o.GetResourceVersion() {
				return fmt.Sprintf("%s at %s, not %q", o.GetName(), o.GetResourceVersion(), revisions[o.GetName()])
			}
		}
		if n := len(l.watched.GetStore().ListKeys()); n != len(revisions) {
			return fmt.Sprintf("it has %d objects, not %d", n, len(revisions))
		}
		return ""
	}))
}
