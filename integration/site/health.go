package site

import (
	"context"
	"net"

	"kineshim/integration/harness/healthcheck"
)

// WatchHealth runs the standing check of the members' reports until the test ends. src has the test's
// clients and alarms, if it has any.
func (s *Site) WatchHealth(src healthcheck.Source) {
	src.Members = map[string]func(context.Context) (net.Conn, error){}
	for _, h := range []*Host{s.Node1, s.Node2, s.Witness} {
		src.Members[h.Name] = func(ctx context.Context) (net.Conn, error) { return s.Net.Dial(ctx, h.Name, "127.0.0.1:8008") }
	}
	// A test that has failed or skipped may not have reached the installation.
	src.ReportsOptional = func() bool { return s.NoCluster || s.t.Failed() || s.t.Skipped() }
	stop := healthcheck.Watch(s.t.Context(), src)
	s.t.Cleanup(func() {
		for _, violation := range stop().Violations {
			s.t.Errorf("the health reports: %s", violation)
		}
	})
}
