package watchcheck

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
)

// fakeWatch gives each stream to the test.
type fakeWatch struct{ streams chan *fakeStream }

func (f *fakeWatch) Watch(ctx context.Context, _ ...grpc.CallOption) (pb.Watch_WatchClient, error) {
	s := &fakeStream{ctx: ctx, requests: make(chan *pb.WatchRequest, 100), answers: make(chan *pb.WatchResponse),
		ended: make(chan error)}
	f.streams <- s
	return s, nil
}

// fakeStream is the server's side of a stream.
type fakeStream struct {
	grpc.ClientStream
	ctx      context.Context
	requests chan *pb.WatchRequest
	answers  chan *pb.WatchResponse
	ended    chan error
}

func (s *fakeStream) Send(r *pb.WatchRequest) error { s.requests <- r; return nil }

func (s *fakeStream) Recv() (*pb.WatchResponse, error) {
	select {
	case r := <-s.answers:
		return r, nil
	case err := <-s.ended:
		return nil, err
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

func created(id, revision int64) *pb.WatchResponse {
	return &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: revision}, WatchId: id, Created: true}
}

func events(id int64, fragment bool, revisions ...int64) *pb.WatchResponse {
	r := &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: slices.Max(revisions)}, WatchId: id, Fragment: fragment}
	for _, revision := range revisions {
		r.Events = append(r.Events, &mvccpb.Event{Kv: &mvccpb.KeyValue{
			Key: []byte("a"), Value: []byte("v"), ModRevision: revision, CreateRevision: 1, Version: 1}})
	}
	return r
}

func mark(id, revision int64) *pb.WatchResponse {
	return &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: revision}, WatchId: id}
}

// within runs a stream with two watches, one from revision 3 and one from now on. They are created
// at revision 5.
func within(t *testing.T,
	test func(t *testing.T, s *Stream, lives *Lives, first *fakeStream, streams chan *fakeStream)) {
	synctest.Test(t, func(t *testing.T) {
		server := &fakeWatch{make(chan *fakeStream)}
		lives := NewLives()
		s := NewStream("stream", "a", server, lives, func(int64, string) {})
		s.Add("old", &pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("b"), StartRevision: 3})
		s.Add("new", &pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("b")})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { s.Run(ctx); close(done) }()
		first := <-server.streams
		for id := range int64(2) {
			if r := (<-first.requests).GetCreateRequest(); r.GetWatchId() != id+1 {
				t.Errorf("created %v", r)
			}
			first.answers <- created(id+1, 5)
		}
		synctest.Wait()
		test(t, s, lives, first, server.streams)
		cancel()
		<-done
	})
}

// resumed returns the revisions from which the next stream's watches begin.
func resumed(t *testing.T, stream *fakeStream, n int) []int64 {
	t.Helper()
	var out []int64
	for range n {
		out = append(out, (<-stream.requests).GetCreateRequest().GetStartRevision())
	}
	return out
}

func TestStream_ResumesAfterLastEvent(t *testing.T) {
	within(t, func(t *testing.T, s *Stream, lives *Lives, first *fakeStream, streams chan *fakeStream) {
		first.answers <- events(1, false, 3, 4)
		first.answers <- events(1, true, 6) // announces a continuation that never arrives
		lives.End("a")
		first.ended <- errors.New("gone")
		next := <-streams
		if have := resumed(t, next, 2); !slices.Equal(have, []int64{5, 6}) {
			t.Errorf("resumed from %v", have)
		}
		lives.Begin("a")
		next.answers <- created(1, 8)
		next.answers <- mark(everyWatch, 7) // the second is not created yet
		next.answers <- created(2, 8)
		next.answers <- mark(2, 8)
		synctest.Wait()
		if s.behind(7) != nil || s.behind(8) == nil {
			t.Errorf("behind: %v, %v", s.behind(7), s.behind(8))
		}
		if breaks := s.Breaks(); len(breaks) > 0 {
			t.Error(breaks)
		}
		w := s.Watches()
		if w[0].From != 3 || w[1].From != 6 || len(w[0].Items) != 4 || w[0].Items[2].Resumed != 5 ||
			w[0].Items[3].Revision != 7 || len(w[1].Items) != 2 {
			t.Errorf("%+v %+v", w[0], w[1])
		}
	})
}

func TestStream_UnexpectedCloseIsViolation(t *testing.T) {
	within(t, func(t *testing.T, s *Stream, _ *Lives, first *fakeStream, streams chan *fakeStream) {
		first.ended <- errors.New("no leader")
		<-streams
		if breaks := s.Breaks(); len(breaks) != 1 || breaks[0].Rule != Broken {
			t.Error(breaks)
		}
	})
}

func TestStream_RefusalIsNoViolation(t *testing.T) {
	within(t, func(t *testing.T, s *Stream, lives *Lives, first *fakeStream, streams chan *fakeStream) {
		lives.End("a")
		first.ended <- errors.New("gone")
		lives.Begin("a")
		for range 3 {
			refused := <-streams
			resumed(t, refused, 2)
			refused.ended <- errors.New("connection refused")
		}
		<-streams
		if breaks := s.Breaks(); len(breaks) > 0 {
			t.Error(breaks)
		}
	})
}

func TestStream_CanceledWatchIsViolation(t *testing.T) {
	within(t, func(t *testing.T, s *Stream, _ *Lives, first *fakeStream, _ chan *fakeStream) {
		first.answers <- &pb.WatchResponse{Header: &pb.ResponseHeader{}, WatchId: 1, Canceled: true, CompactRevision: 9}
		synctest.Wait()
		if w := s.Watches(); len(w[0].Broken) != 1 || len(w[1].Broken) != 0 {
			t.Errorf("%+v %+v", w[0], w[1])
		}
	})
}

func TestStream_EachJumpExplainsOneClosure(t *testing.T) {
	within(t, func(t *testing.T, s *Stream, _ *Lives, first *fakeStream, streams chan *fakeStream) {
		first.ended <- errors.New("watches are no longer served")
		second := <-streams
		second.answers <- mark(everyWatch, 7)
		synctest.Wait()
		second.ended <- errors.New("watches are no longer served")
		<-streams

		jumps := Jumps(7, 9_000_000, 8, 5_000_000, 5_000_900)
		if want := []Jump{{8, 5_000_000}, {5_000_900, 9_000_000}}; !slices.Equal(jumps, want) {
			t.Fatalf("Jumps() = %v; want %v", jumps, want)
		}
		if breaks := s.Breaks(jumps[0]); len(breaks) == 0 {
			t.Error("one jump explains two closures")
		}
		if breaks := s.Breaks(jumps...); len(breaks) > 0 {
			t.Errorf("Breaks() with two jumps = %v; want none", breaks)
		}
	})
}

func TestStream_OnlyItsJumpExplainsACompaction(t *testing.T) {
	within(t, func(t *testing.T, s *Stream, _ *Lives, first *fakeStream, _ chan *fakeStream) {
		const compacted = 5_000_000
		s.SurvivesJumps = true
		first.answers <- &pb.WatchResponse{WatchId: 1, Canceled: true, CompactRevision: compacted}
		first.answers <- &pb.WatchResponse{WatchId: 2, Canceled: true, CancelReason: "another reason"}
		synctest.Wait()
		first.answers <- &pb.WatchResponse{WatchId: 3, Created: true}
		synctest.Wait()

		for jump, want := range map[Jump]int{{8, compacted + 1}: 0, {8, compacted - 1}: 1, {compacted, 9_000_000}: 1} {
			if breaks := s.Breaks(jump); len(breaks) != want {
				t.Errorf("Breaks(%v) = %v; want %d", jump, breaks, want)
			}
		}

		w := s.Watches()
		if len(w) != 3 || w[2].From != compacted+1 {
			t.Fatalf("the compacted watch was not restarted: %+v", w)
		}
		if !w[0].Compacted || len(w[0].Broken) != 0 || w[1].Compacted || len(w[1].Broken) != 1 {
			t.Errorf("the compacted watch: %+v; the other one: %+v", w[0], w[1])
		}
	})
}

func TestStream_ProgressCountsUntilTheWatchIsCanceled(t *testing.T) {
	within(t, func(t *testing.T, s *Stream, _ *Lives, first *fakeStream, _ chan *fakeStream) {
		first.answers <- mark(everyWatch, 7)
		first.answers <- &pb.WatchResponse{WatchId: 1, Canceled: true, CompactRevision: 9}
		first.answers <- mark(everyWatch, 10)
		synctest.Wait()

		canceled, open := s.Watches()[0], s.Watches()[1]
		if len(canceled.Items) != 1 || canceled.Items[0].Revision != 7 || len(open.Items) != 2 {
			t.Errorf("canceled: %+v; open: %+v", canceled, open)
		}
	})
}

func TestStream_RestartsFromStateAfterCompaction(t *testing.T) {
	within(t, func(t *testing.T, s *Stream, _ *Lives, first *fakeStream, streams chan *fakeStream) {
		s.StateAt = func(context.Context, int64) (map[string]KV, error) { return map[string]KV{"a": {Mod: 9}}, nil }
		first.answers <- &pb.WatchResponse{Header: &pb.ResponseHeader{}, WatchId: 1, Canceled: true, CompactRevision: 9}
		next := <-streams
		if r := (<-next.requests).GetCreateRequest(); r.WatchId != 0 || r.StartRevision != 10 {
			t.Errorf("resumed with %v", r)
		}
		if have := resumed(t, next, 1); !slices.Equal(have, []int64{6}) {
			t.Errorf("resumed from %v", have)
		}
		if w := s.Watches()[0]; len(w.Broken) > 0 || w.Items[0].Resumed != 10 || w.Items[0].State["a"].Mod != 9 {
			t.Errorf("%+v", w)
		}
	})
}

func TestLives_EndAndBegin(t *testing.T) {
	l := NewLives()
	first := l.Of("a")
	l.End("a")
	ending := l.Of("a")
	l.Begin("a")
	if second := l.Of("a"); first == ending || ending.Ending == false || second.Ending || second.Number != 1 ||
		l.Of("b") != (Life{}) {
		t.Errorf("%v %v %v", first, ending, second)
	}
}
