package watchcheck

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"kineshim/testkit/wait"
)

const (
	// askEvery is the average time between two progress requests on a stream that sends them.
	askEvery = 100 * time.Millisecond
	// reopenAfter is the pause before reconnecting to a node that is down.
	reopenAfter = 50 * time.Millisecond
	// maxPendingWatches limits the watches that are queued for creation on a stream.
	maxPendingWatches = 16
)

// Stream is a stream of watches at one node. It is opened once in each life of the node's process,
// and then resumes its watches.
type Stream struct {
	Name, Node string
	// AsksProgress makes the stream request progress all the time.
	AsksProgress bool
	// StateAt restarts watches that the server has canceled, as Kubernetes' reflectors do. If the
	// server reports the next revision as compacted, the watch restarts from the state of all keys
	// there. The stream then has a single watch, with an ID that the server chooses, because kine
	// accepts no other. If StateAt is nil, a canceled watch is a violation.
	StateAt func(ctx context.Context, revision int64) (map[string]KV, error)
	// SurvivesJumps restarts each watch that the server cancels as compacted. Breaks must then be
	// given a jump that explains it.
	SurvivesJumps bool

	client pb.WatchClient
	lives  *Lives
	saw    func(revision int64, by string)
	added  chan *tracked

	mu      sync.Mutex // guards what follows and what they point to
	watches []*tracked
	// breaks are invalid responses.
	breaks []string
	// closures are those without a stopped process. Only jumps explain them and the compactions.
	closures    []string
	compactions []compaction
}

// tracked is a watch on a stream. Its ID on the stream is its place among the stream's watches,
// counted from 1: 0 would let the server choose.
type tracked struct {
	Watch
	create *pb.WatchCreateRequest
	// next is the revision from which to resume it; 0 means from now on.
	next     int64
	created  bool // on the current stream
	begun    bool // ever
	canceled bool
}

// NewStream creates a stream without watches. It calls saw when a watch has delivered a revision.
// Without lives, a closed stream is never a violation.
func NewStream(name, node string, client pb.WatchClient, lives *Lives, saw func(revision int64, by string)) *Stream {
	return &Stream{Name: name, Node: node, client: client, lives: lives, saw: saw,
		added: make(chan *tracked, maxPendingWatches)}
}

// Add creates a watch from the request's revision on, or from now on if that is 0. It does nothing
// if too many watches wait to be created.
func (s *Stream) Add(name string, create *pb.WatchCreateRequest) {
	t := &tracked{Name: s.Name + ", " + name, From: create.StartRevision, PrevKV: create.PrevKv,
		Fragment: create.Fragment,
		NoPut:    slices.Contains(create.Filters, pb.WatchCreateRequest_NOPUT),
		NoDelete: slices.Contains(create.Filters, pb.WatchCreateRequest_NODELETE),
		Wants:    func(key string) bool { return key >= string(create.Key) && key < string(create.RangeEnd) },
		create:   proto.CloneOf(create), next: create.StartRevision,
	}
	select {
	case s.added <- t:
	default:
	}
}

// Run keeps the stream open until ctx is canceled.
func (s *Stream) Run(ctx context.Context) {
	for ctx.Err() == nil {
		var life Life
		if s.lives != nil {
			life = s.lives.Of(s.Node)
		}
		established, err := s.serve(ctx)
		if ctx.Err() != nil {
			return
		}

		survived := s.lives != nil && s.lives.Of(s.Node) == life && !life.Ending
		if established && survived {
			s.mu.Lock()
			s.closures = append(s.closures, fmt.Sprintf("%s: the stream closed: %v", now(), err))
			s.mu.Unlock()
		}
		wait.For(ctx, reopenAfter)
	}
}

// now is the time of day, for messages.
func now() string { return time.Now().Format("15:04:05.000") }

// serve opens the stream and receives until it closes. established reports whether the server had
// responded.
func (s *Stream) serve(ctx context.Context) (established bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var sender sync.WaitGroup
	defer sender.Wait()
	defer cancel()
	g, err := s.client.Watch(ctx)
	if err != nil {
		return false, err
	}
	for _, t := range s.resume() {
		if err := g.Send(t); err != nil {
			return false, err
		}
	}
	sender.Go(func() { s.send(ctx, g) })
	for {
		r, err := g.Recv()
		if err != nil {
			return established, err
		}
		established = true
		if s.StateAt != nil {
			r.WatchId = 1
			if r.Canceled {
				return true, s.restart(ctx, r)
			}
		}
		s.receive(r)
	}
}

// restart prepares the watch that the server has canceled for the next stream.
func (s *Stream) restart(ctx context.Context, r *pb.WatchResponse) error {
	if at := r.CompactRevision; at > 0 {
		state, err := s.StateAt(ctx, at)
		if err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		t := s.watches[0]
		t.next = at + 1
		t.Items = append(t.Items, Item{Resumed: t.next, State: state})
	}
	return errors.New(r.CancelReason)
}

// resume returns the requests for all watches of the previous stream.
func (s *Stream) resume() []*pb.WatchRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []*pb.WatchRequest
	for id, t := range s.watches {
		if t.canceled {
			continue
		}
		if t.begun {
			t.Items = append(t.Items, Item{Resumed: t.next})
		}
		t.created = false
		out = append(out, s.request(t, id+1))
	}
	return out
}

func (s *Stream) request(t *tracked, id int) *pb.WatchRequest {
	create := proto.CloneOf(t.create)
	create.StartRevision = t.next
	if s.StateAt == nil {
		create.WatchId = int64(id)
	}
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
}

// send creates the added watches and requests progress until ctx is canceled.
func (s *Stream) send(ctx context.Context, g pb.Watch_WatchClient) {
	ask := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	for {
		var request *pb.WatchRequest
		t := time.NewTimer(time.Duration(rand.Float64() * 2 * float64(askEvery)))
		select {
		case <-ctx.Done():
			t.Stop()
			return
		case w := <-s.added:
			request = s.begin(w)
		case <-t.C:
			request = ask
		}
		t.Stop()
		if request == ask && !s.AsksProgress {
			continue
		}
		if g.Send(request) != nil {
			return // the receiver reports the error
		}
	}
}

func (s *Stream) begin(w *tracked) *pb.WatchRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watches = append(s.watches, w)
	return s.request(w, len(s.watches))
}

// everyWatch is the ID in responses that concern all watches of a stream.
const everyWatch = -1

// receive processes a response.
func (s *Stream) receive(r *pb.WatchResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	revision := r.GetHeader().GetRevision()
	if r.WatchId == everyWatch && !r.Canceled && !r.Created {
		for _, t := range s.watches {
			if t.created && !t.canceled {
				t.mark(revision)
			}
		}
		s.saw(revision, s.Name)
		return
	}
	if r.WatchId < 1 || r.WatchId > int64(len(s.watches)) {
		s.breaks = append(s.breaks, fmt.Sprintf("a response to watch %d, which is not there: %v", r.WatchId, r))
		return
	}
	t := s.watches[r.WatchId-1]
	switch {
	case r.Canceled && r.CompactRevision > 0 && s.SurvivesJumps:
		t.canceled, t.Compacted = true, true
		s.compactions = append(s.compactions, compaction{watch: t.Name, needed: t.next, at: r.CompactRevision})

		again := proto.CloneOf(t.create)
		again.StartRevision = r.CompactRevision + 1
		s.Add(strings.TrimPrefix(t.Name, s.Name+", ")+", after a jump", again)
	case r.Canceled:
		t.canceled = true
		t.Broken = append(t.Broken,
			fmt.Sprintf("%s: canceled: %s, compacted revision %d", now(), r.CancelReason, r.CompactRevision))
	case r.Created:
		t.begin(revision)
	case len(r.Events) == 0:
		t.mark(revision)
		s.saw(revision, t.Name)
	default:
		s.events(t, r)
	}
}

// begin records that the watch has been created. One that starts now begins after the revision of
// the header.
func (t *tracked) begin(revision int64) {
	t.created = true
	if t.next == 0 {
		t.next = revision + 1
		t.From = t.next
	}
	t.begun = true
}

func (t *tracked) mark(revision int64) {
	t.Items = append(t.Items, Item{Revision: revision})
	t.next = max(t.next, revision+1)
}

func (s *Stream) events(t *tracked, r *pb.WatchResponse) {
	item := Item{Revision: r.GetHeader().GetRevision(), Fragment: r.Fragment, At: time.Now()}
	for _, e := range r.Events {
		item.Events = append(item.Events, ChangeOf(e))
	}
	t.Items = append(t.Items, item)
	last := item.Events[len(item.Events)-1].Revision
	if !r.Fragment {
		t.next = max(t.next, last+1)
	}
	s.saw(last, t.Name)
}

// ChangeOf returns an event of a response.
func ChangeOf(e *mvccpb.Event) *Change {
	c := &Change{Revision: e.Kv.ModRevision, Key: string(e.Kv.Key), Prev: StateOf(e.PrevKv)}
	if e.Type == mvccpb.PUT {
		c.KV = StateOf(e.Kv)
	}
	return c
}

// errBehind names a watch that hasn't got far enough.
var errBehind = errors.New("the watch has not caught up")

// Reached waits until every watch has received, or been notified of, everything up to the revision.
// The error names the watches that haven't.
func (s *Stream) Reached(ctx context.Context, revision int64) error {
	for {
		err := s.behind(revision)
		if err == nil || ctx.Err() != nil {
			return err
		}
		wait.For(ctx, reopenAfter)
	}
}

func (s *Stream) behind(revision int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.watches) == 0 || len(s.added) > 0 {
		return fmt.Errorf("%s: not all watches are created: %w", s.Name, errBehind)
	}
	var errs []error
	for _, t := range s.watches {
		if !t.canceled && t.next <= revision {
			errs = append(errs, fmt.Errorf("%s: at revision %d, not %d: %w", t.Name, t.next-1, revision, errBehind))
		}
	}
	return errors.Join(errs...)
}

// Watches returns the stream's watches, with all that they received. Call it after Run has
// returned.
func (s *Stream) Watches() []*Watch {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []*Watch
	for _, t := range s.watches {
		if t.begun {
			out = append(out, &t.Watch)
		}
	}
	return out
}

// Breaks returns the invalid responses, and the closures and compactions that neither a stopped
// process nor a jump explains. Each jump explains one closure.
func (s *Stream) Breaks(jumps ...Jump) []Violation {
	s.mu.Lock()
	defer s.mu.Unlock()

	found := slices.Clone(s.breaks)
	if len(s.closures) > len(jumps) { // it is unknown which of them the jumps have caused
		for _, closure := range s.closures {
			found = append(found, fmt.Sprintf("%s (%d closures, %d jumps)", closure, len(s.closures), len(jumps)))
		}
	}
	for _, c := range s.compactions {
		if !slices.ContainsFunc(jumps, func(j Jump) bool { return j.explains(c) }) {
			found = append(found, fmt.Sprintf("%s: canceled at %d, as compacted up to %d", c.watch, c.needed, c.at))
		}
	}

	var out []Violation
	for _, why := range found {
		out = append(out, Violation{Rule: Broken, Of: s.Name, Message: why})
	}
	return out
}
