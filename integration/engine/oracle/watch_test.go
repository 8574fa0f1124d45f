package oracle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// watchTimeout is how long a response on a watch stream may take.
	watchTimeout = 10 * time.Second
	// progressEvery is the interval of progress requests: etcd doesn't answer them while a watch
	// still reads the history.
	progressEvery = 3 * time.Millisecond
	// noWatch is the ID in responses that concern no particular watch.
	noWatch = -1
)

// stream is a watch stream of one system.
type stream struct {
	system *system
	client pb.Watch_WatchClient
	cancel context.CancelFunc
	ended  sync.WaitGroup
	asked  int // the number of progress requests

	mu      sync.Mutex // guards the fields below
	got     []*pb.WatchResponse
	err     error
	changed chan struct{}
}

func openStream(s *system) (*stream, error) {
	ctx, cancel := context.WithCancel(context.Background())
	client, err := s.watch.Watch(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	st := &stream{system: s, client: client, cancel: cancel, changed: make(chan struct{})}
	st.ended.Go(st.receive)
	return st, nil
}

func (st *stream) receive() {
	for {
		response, err := st.client.Recv()
		st.mu.Lock()
		if err != nil {
			st.err = err
		} else {
			st.got = append(st.got, response)
		}
		close(st.changed)
		st.changed = make(chan struct{})
		st.mu.Unlock()
		if err != nil {
			return
		}
	}
}

func (st *stream) close() {
	st.cancel()
	st.ended.Wait()
}

// answers returns all responses so far.
func (st *stream) answers() []*pb.WatchResponse {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.got
}

// wait returns when one of the responses so far is the wanted one. It calls again, if not nil,
// repeatedly until then.
func (st *stream) wait(what string, again func() error, wanted func(*pb.WatchResponse) bool) error {
	deadline := time.NewTimer(watchTimeout)
	defer deadline.Stop()
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	seen := 0
	for {
		st.mu.Lock()
		got, err, changed := st.got, st.err, st.changed
		st.mu.Unlock()
		for ; seen < len(got); seen++ {
			if wanted(got[seen]) {
				return nil
			}
		}
		if err != nil {
			return fmt.Errorf("%s: watch stream, waiting for %s: %v", st.system.name, what, status.Convert(err))
		}
		select {
		case <-changed:
		case <-tick.C:
			if again != nil {
				if err := again(); err != nil {
					return err
				}
			}
		case <-deadline.C:
			return fmt.Errorf("%s: watch stream: no %s within %v", st.system.name, what, watchTimeout)
		}
	}
}

func (st *stream) send(r *pb.WatchRequest) error {
	if err := st.client.Send(r); err != nil && !errors.Is(err, io.EOF) { // EOF: wait will find the reason
		return fmt.Errorf("%s: send on a watch stream: %w", st.system.name, err)
	}
	return nil
}

// create sends the request and waits for the response, of which there have been n before.
func (st *stream) create(request *pb.WatchCreateRequest, n int) (*pb.WatchResponse, error) {
	err := st.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}})
	if err != nil {
		return nil, err
	}
	var answer *pb.WatchResponse
	created := 0
	err = st.wait("created response", nil, func(r *pb.WatchResponse) bool {
		if r.Created {
			answer = r
			created++
		}
		return created > n
	})
	return answer, err
}

// sync waits until everything up to a revision of this system has arrived. Only a response to one
// of its own requests proves that. There must be one among them when more responses have arrived
// than requests had been sent before. etcd leaves some requests unanswered, which only makes this
// send more.
func (st *stream) sync(revision int64) error {
	ask := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	before, answered := st.asked, 0
	count := func() error {
		for range before - answered + 1 {
			st.asked++
			if err := st.send(ask); err != nil {
				return err
			}
		}
		return nil
	}
	for _, r := range st.answers() {
		if isProgress(r) && r.WatchId == noWatch {
			answered++
		}
	}
	if err := count(); err != nil {
		return err
	}
	answered = 0
	return st.wait(fmt.Sprintf("progress up to %d", revision), count, func(r *pb.WatchResponse) bool {
		if !isProgress(r) || r.WatchId != noWatch {
			return false
		}
		answered++
		return answered > before && r.Header.GetRevision() >= revision
	})
}

func cancelRequest(id int64) *pb.WatchRequest {
	cancel := &pb.WatchCancelRequest{WatchId: id}
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: cancel}}
}

// cancelWatch waits for the response.
func (st *stream) cancelWatch(id int64, n int) error {
	if err := st.send(cancelRequest(id)); err != nil {
		return err
	}
	return st.wait(fmt.Sprintf("canceled response of watch %d", id), nil, func(r *pb.WatchResponse) bool {
		if r.Canceled && !r.Created && r.WatchId == id {
			n--
		}
		return n < 0
	})
}

// isProgress reports whether the response has nothing but a header.
func isProgress(r *pb.WatchResponse) bool { return !r.Created && !r.Canceled && len(r.Events) == 0 }

// item is an event, or the beginning or end of a watch as text, in the sequence's terms.
type item struct {
	event *mvccpb.Event
	raw   *mvccpb.Event // as received
	text  string
}

func (i item) String() string {
	if i.event != nil {
		return i.event.String()
	}
	return i.text
}

// seen returns everything that a stream has delivered so far, by watch, in a comparable form.
// Events are separate, because the endpoint chooses how to group them into responses. With loose,
// watches are numbered in the order of their creation, and only their events are returned.
func (st *stream) seen(mask func(*mvccpb.Event), loose bool) (map[int64][]item, error) {
	watches, numbers := map[int64][]item{}, map[int64]int64{}
	check := streamCheck{shown: map[int64]int64{}, fragment: map[int64]bool{}, unordered: st.system.name == etcdName}
	for n, r := range st.answers() {
		if wrong := check.response(r); wrong != "" {
			return nil, fmt.Errorf("%s: watch stream, response %d: %s: %s", st.system.name, n+1, wrong, short(r.String()))
		}
		if isProgress(r) {
			continue
		}
		id := r.WatchId
		if r.Created {
			numbers[id] = int64(len(numbers))
		}
		if loose {
			id = numbers[id]
		} else if r.Created || r.Canceled {
			copied := proto.CloneOf(r)
			copied.Events = nil
			st.system.normal(outcome{answer: copied})
			copied.CompactRevision = st.system.numbers.toRef(copied.CompactRevision)
			watches[id] = append(watches[id], item{text: copied.String()})
		}
		for _, e := range r.Events {
			watches[id] = append(watches[id], item{event: st.system.event(e, mask), raw: e})
		}
	}
	return watches, nil
}

func (s *system) event(e *mvccpb.Event, mask func(*mvccpb.Event)) *mvccpb.Event {
	copied := proto.CloneOf(e)
	s.normal(outcome{answer: copied})
	if mask != nil {
		mask(copied)
	}
	return copied
}

// streamCheck detects behavior that is invalid on any stream.
type streamCheck struct {
	// shown is the revision up to which each existing watch has been sent everything.
	shown map[int64]int64
	// fragment: the watch's last response was a fragment.
	fragment map[int64]bool
	// unordered: progress may be announced for all watches before their events. etcd sends such
	// notifications and the announcements of new watches through two channels.
	unordered bool
}

// response returns what is wrong with the next response; "" means nothing.
func (c *streamCheck) response(r *pb.WatchResponse) string {
	id := r.WatchId
	switch _, exists := c.shown[id]; {
	case r.Header == nil:
		return "no header"
	case r.Created && !r.Canceled:
		c.shown[id], c.fragment[id] = 0, false
	case r.Canceled && !r.Created:
		delete(c.shown, id)
	case isProgress(r):
		for watch, revision := range c.shown {
			if watch == id || id == noWatch && !c.unordered {
				c.shown[watch] = max(revision, r.Header.Revision)
			}
		}
	case !exists && len(r.Events) > 0:
		return "events for a watch that is not there"
	}
	for i, e := range r.Events {
		last, revision := c.shown[id], e.Kv.ModRevision
		if revision < last || i == 0 && revision == last && !c.fragment[id] {
			return fmt.Sprintf("revision %d after everything up to %d", revision, last)
		}
		if revision > r.Header.Revision {
			return "events above the header's revision"
		}
		c.shown[id] = revision
	}
	c.fragment[id] = r.Fragment
	return ""
}

// unlike describes where two streams' responses differ; "" if they don't.
func unlike(want, have map[int64][]item, ref, own *system) string {
	for id := range have {
		if _, ok := want[id]; !ok {
			want[id] = nil
		}
	}
	for id := range want {
		w, h := want[id], have[id]
		for i := range max(len(w), len(h)) {
			a, b := "nothing", "nothing"
			if i < len(w) {
				a = w[i].String()
			}
			if i < len(h) {
				b = h[i].String()
			}
			if a == b {
				continue
			}
			if i < len(w) && i < len(h) && (ref.completes(w[i], h[i]) || own.completes(h[i], w[i])) {
				continue
			}
			return fmt.Sprintf("watch %d, item %d (of %d and %d)\n%12s: %s\n%12s: %s", id, i, len(w), len(h),
				ref.name, strings.TrimSpace(short(a)), own.name, strings.TrimSpace(short(b)))
		}
	}
	return ""
}

// completes reports whether an event of etcd's equals the other's once it has the previous value
// that it should have had. etcd records that a watch wants previous values only after it has
// started reading the history for it, so in one of a few thousand such watches the first events
// lack them.
func (s *system) completes(lacks, has item) bool {
	e := lacks.event
	if s.name != etcdName || e == nil || has.event == nil || e.PrevKv != nil || has.event.PrevKv == nil {
		return false
	}
	if e.Type == mvccpb.PUT && e.Kv.CreateRevision == e.Kv.ModRevision {
		return false
	}
	answer, err := call(s, s.kv.Range, &pb.RangeRequest{Key: e.Kv.Key, Revision: e.Kv.ModRevision - 1})
	if err != nil || len(answer.Kvs) == 0 {
		return false
	}
	lacks.raw.PrevKv = answer.Kvs[0] // it will be looked at again, when its revision may have been compacted
	return s.event(lacks.raw, nil).String() == has.event.String()
}
