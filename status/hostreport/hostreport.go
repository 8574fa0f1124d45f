// Package hostreport brings the results of checks that need root into the daemon's health report. The
// jobs of package rootjob submit them.
//
// Results are kept in memory, and expire. The disk has only an empty file for each unit that has ever
// submitted: the checks of such a unit are unknown without a result, and all others are unsupported.
package hostreport

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	pb "kineshim/proto"
)

// Store has the submitted results. It is safe for concurrent use.
type Store struct {
	pb.UnimplementedHostChecksControlServer
	self, dataDir string
	// checks are those that a unit runs.
	checks []healthcode.Check

	mu        sync.Mutex // guards the fields below
	results   map[health.Code]result
	installed map[string]bool // by unit
}

type result struct {
	condition health.Condition
	expires   time.Time
}

// Open returns the store of the server named self.
func Open(self, dataDir string) *Store {
	s := &Store{self: self, dataDir: dataDir, results: map[health.Code]result{}, installed: map[string]bool{}}
	for _, check := range healthcode.Checks {
		if check.Unit != "" {
			s.checks = append(s.checks, check)
			s.installed[check.Unit] = s.hasMarker(check.Unit)
		}
	}
	return s
}

func (s *Store) marker(unit string) string { return filepath.Join(s.dataDir, unit+".installed") }

func (s *Store) hasMarker(unit string) bool {
	_, err := os.Stat(s.marker(unit))
	return !errors.Is(err, fs.ErrNotExist)
}

// Submit implements the RPC. It skips the codes of a later release, whose shimctl is installed before the
// daemon restarts.
func (s *Store) Submit(_ context.Context, in *pb.SubmitConditionsRequest) (*pb.SubmitConditionsResponse, error) {
	known := pb.ReportOf(in.GetConditions()).Where(func(c health.Condition) bool {
		return healthcode.Lookup(c.Code).Unit != ""
	})
	s.keep(known, time.Duration(in.GetValidMs())*time.Millisecond)
	for _, c := range known {
		if unit := healthcode.Lookup(c.Code).Unit; !s.hasMarker(unit) {
			if err := fsutil.WriteDurably(s.marker(unit), nil, 0o600); err != nil {
				return nil, status.Errorf(codes.Internal, "record that %s is installed: %v", unit, err)
			}
		}
	}
	return &pb.SubmitConditionsResponse{}, nil
}

func (s *Store) keep(all health.Report, validFor time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range all {
		c.Subject = s.subject(c.Code)
		s.results[c.Code] = result{c, time.Now().Add(validFor)}
		s.installed[healthcode.Lookup(c.Code).Unit] = true
	}
}

func (s *Store) subject(code health.Code) string {
	if healthcode.Lookup(code).Scope == healthcode.Cluster {
		return ""
	}
	return s.self
}

// Conditions returns a condition for each check that a unit runs. It doesn't block.
func (s *Store) Conditions() []health.Condition {
	s.mu.Lock()
	defer s.mu.Unlock()

	all := make([]health.Condition, 0, len(s.checks))
	for _, check := range s.checks {
		r := s.results[check.Code]
		switch {
		case time.Now().Before(r.expires):
			all = append(all, r.condition)
		case s.installed[check.Unit]:
			silent := observed.SilentUnit{Unit: check.Unit, Server: s.self}
			all = append(all, health.Unsure(check.Code, s.subject(check.Code), silent))
		default:
			all = append(all, health.NotSupported(check.Code, s.subject(check.Code)))
		}
	}
	return all
}
