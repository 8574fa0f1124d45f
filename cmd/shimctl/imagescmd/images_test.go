package imagescmd

import (
	"context"
	"maps"
	"testing"

	"google.golang.org/grpc"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/workloads/identity"
)

var shimctl = ShimctlWith(NewImages)

// server has a k3s without any objects, in a cluster that moves pods.
type server struct {
	proto.UnimplementedHostChecksControlServer
	t         *testing.T
	socket    string
	store     FakeDatastore
	submitted chan health.Report
}

func newServer(t *testing.T) *server {
	hostRoot = t.TempDir()
	t.Cleanup(func() { hostRoot = "/" })
	ServeKubernetes(t, hostRoot, nil)

	s := &server{t: t, submitted: make(chan health.Report, 1)}
	s.store.Set(identity.Key, "{}")
	s.socket = Serve(t, &FakeNode{OnStatus: Always(Paired())}, s.store.Register,
		func(g *grpc.Server) { proto.RegisterHostChecksControlServer(g, s) })
	return s
}

func (s *server) Submit(_ context.Context, r *proto.SubmitConditionsRequest) (*proto.SubmitConditionsResponse, error) {
	s.submitted <- proto.ReportOf(r.Conditions)
	return &proto.SubmitConditionsResponse{}, nil
}

func (s *server) run(code int, args ...string) {
	s.t.Helper()
	shimctl.Invoke(s.t, []string{s.socket}, "", append([]string{"images"}, args...)...).Expect(s.t, code)
}

func (s *server) expectSubmitted(want health.Status) {
	s.t.Helper()
	select {
	case got := <-s.submitted:
		if len(got) != 1 || got[0].Code != healthcode.ImageMissing || got[0].Status != want {
			s.t.Errorf("submitted %+v, want only %s with status %v", got, healthcode.ImageMissing, want)
		}
	default:
		s.t.Errorf("submitted nothing, want status %v", want)
	}
}

func TestEnable_RefusalChangesNothing(t *testing.T) {
	for name, fault := range map[string]func(*server){
		"no k3s":                func(s *server) { hostRoot = s.t.TempDir() },
		"pods don't move":       func(s *server) { s.store.Set(identity.Key, "") },
		"datastore unavailable": func(s *server) { s.store.FailReads(1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			fault(s)
			want := s.store.Keys()

			s.run(exitcode.Failed, "enable")
			if got := s.store.Keys(); !maps.Equal(got, want) {
				t.Errorf("keys = %v, want %v", got, want)
			}
		})
	}
}

func TestDisable_UndoesEnableWithoutK3s(t *testing.T) {
	s := newServer(t)
	before := s.store.Keys()

	s.run(exitcode.OK, "enable")
	s.run(exitcode.Usage, "disable", "nginx")
	if got := s.store.Keys(); len(got) != len(before)+1 {
		t.Fatalf("keys = %v, want the setting in addition to %v", got, before)
	}

	hostRoot = t.TempDir()
	s.run(exitcode.OK, "disable")
	if got := s.store.Keys(); !maps.Equal(got, before) {
		t.Errorf("keys = %v, want %v", got, before)
	}
}

// The timer's unit must not fail, and images that weren't checked must not count as present.
func TestPull_ReportsWhyItDidNotRun(t *testing.T) {
	passed := health.Pass(healthcode.ImageMissing, "").Status
	for name, c := range map[string]struct {
		fault func(*server)
		want  health.Status
	}{
		"disabled":              {func(s *server) { s.run(exitcode.OK, "disable") }, passed},
		"pods no longer move":   {func(s *server) { s.store.Set(identity.Key, "") }, passed},
		"datastore unavailable": {func(s *server) { s.run(exitcode.OK, "disable"); s.store.FailReads(2) }, health.Unknown},
		"no k3s":                {func(s *server) { hostRoot = s.t.TempDir() }, health.Unknown},
		"no Node":               {func(*server) {}, health.Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			s.run(exitcode.OK, "enable")
			c.fault(s)

			s.run(exitcode.OK, "pull", "--scheduled")
			s.expectSubmitted(c.want)

			s.run(exitcode.Failed, "pull")
			s.expectSubmitted(c.want)
		})
	}
}
