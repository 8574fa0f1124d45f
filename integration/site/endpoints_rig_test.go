package site

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	discovery "k8s.io/api/discovery/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// apiServer is a host's own API server, which the test reaches even while the cable is pulled.
type apiServer struct {
	client *http.Client
	url    string
}

func (h *Host) apiServer() apiServer {
	s := h.site
	s.t.Helper()
	config, err := clientcmd.RESTConfigFromKubeConfig([]byte(h.until("cat /etc/rancher/k3s/k3s.yaml")))
	s.must(err)

	config.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return s.Net.Dial(ctx, h.Name, "127.0.0.1:6443")
	}
	client, err := rest.HTTPClientFor(config)
	s.must(err)
	return apiServer{client, config.Host}
}

// get calls each for every JSON value in the response.
func get[T any](ctx context.Context, api apiServer, path string, each func(T)) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, api.url+path, nil)
	if err != nil {
		return err
	}
	response, err := api.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}

	for values := json.NewDecoder(response.Body); values.More(); {
		var value T
		if err := values.Decode(&value); err != nil {
			return err
		}
		each(value)
	}
	return nil
}

// readDatastore succeeds if the API server reaches the datastore. Such a request isn't served from its cache.
func (api apiServer) readDatastore() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return get(ctx, api, "/api/v1/namespaces/default", func(struct{}) {})
}

// sliceVersion is one generation of an EndpointSlice.
type sliceVersion struct {
	generation int64
	seenAt     time.Time
	ready      int
}

// endpointLog has all versions of the default namespace's EndpointSlices. Each Service must have only one.
type endpointLog struct {
	mu        sync.Mutex // guards the field below
	byService map[string][]sliceVersion
}

// watchEndpoints uses both API servers, so that a fault of one leaves no gap.
func (s *Site) watchEndpoints(servers ...apiServer) *endpointLog {
	const path = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?watch=true"
	log := &endpointLog{byService: map[string][]sliceVersion{}}

	var watchers sync.WaitGroup
	s.t.Cleanup(watchers.Wait)
	for _, api := range servers {
		watchers.Go(func() {
			for ctx := s.t.Context(); ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				// problems reports the generations that a failure has cost.
				_ = get(ctx, api, path, func(event struct{ Object json.RawMessage }) {
					var slice discovery.EndpointSlice
					if json.Unmarshal(event.Object, &slice) == nil && slice.Kind == "EndpointSlice" {
						log.add(s, slice)
					}
				})
			}
		})
	}
	return log
}

func (l *endpointLog) add(s *Site, slice discovery.EndpointSlice) {
	v := sliceVersion{generation: slice.Generation, seenAt: time.Now()}
	for _, e := range slice.Endpoints {
		if e.Conditions.Ready == nil || *e.Conditions.Ready {
			v.ready++
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	service := slice.Labels[discovery.LabelServiceName]
	i, known := slices.BinarySearchFunc(l.byService[service], v.generation, func(v sliceVersion, generation int64) int {
		return int(v.generation - generation)
	})
	if !known {
		l.byService[service] = slices.Insert(l.byService[service], i, v)
		s.Logf("Service %s, generation %d: %d ready", service, v.generation, v.ready)
	}
}

// latest returns each Service's number of ready endpoints, and the time of the last change.
func (l *endpointLog) latest() (ready map[string]int, changedAt time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	ready = map[string]int{}
	for service, versions := range l.byService {
		last := versions[len(versions)-1]
		ready[service] = last.ready
		if last.seenAt.After(changedAt) {
			changedAt = last.seenAt
		}
	}
	return ready, changedAt
}

// changedSince returns the names of Services, in order.
func (l *endpointLog) changedSince(t time.Time) []string {
	l.mu.Lock()
	defer l.mu.Unlock()

	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.byService)), func(service string) bool {
		return !slices.ContainsFunc(l.byService[service], func(v sliceVersion) bool { return v.seenAt.After(t) })
	})
}

// problems returns the versions without a ready endpoint, and those that no watch has seen.
func (l *endpointLog) problems() (all []string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for service, versions := range l.byService {
		for i, v := range versions {
			if v.ready == 0 {
				all = append(all, fmt.Sprintf("%s had no endpoint in generation %d", service, v.generation))
			}
			if i > 0 && versions[i-1].generation != v.generation-1 {
				all = append(all, fmt.Sprintf("generation %d of %s is unknown", v.generation-1, service))
			}
		}
	}
	return all
}
