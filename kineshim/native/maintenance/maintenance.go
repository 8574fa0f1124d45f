// Package maintenance implements etcd's Status, Alarm, Hash, HashKV and Downgrade.
package maintenance

import (
	"context"
	"log/slog"
	"regexp"
	"sync"
	"time"

	"kineshim/internal/process/loglimit"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/failure"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/membership"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// EtcdVersion is the version of etcd's API. Kubernetes requests progress notifications from
	// 3.5.13 on.
	EtcdVersion = "3.7.5"
	// StorageVersion and ClusterVersion are what an etcd of that version reports.
	StorageVersion = "3.7.0"
	ClusterVersion = "3.7"
	// sizesMaxAge is how long a measured table size is reused. etcd has its size in memory; here it
	// takes a query.
	sizesMaxAge = time.Second
	// sizesTimeout limits that query.
	sizesTimeout = 5 * time.Second
)

// Sizes caches the table's size. The zero value is ready to use.
type Sizes struct {
	mu           sync.Mutex // guards the fields below; held during the query, so that one query serves all callers
	total, inUse int64      // bytes
	at           time.Time  // zero: not known
}

// Read returns the size in bytes, at most sizesMaxAge old. ask queries PostgreSQL.
func (s *Sizes) Read(
	ctx context.Context, ask func(context.Context) (total, inUse int64, err error),
) (total, inUse int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.at.IsZero() && time.Since(s.at) <= sizesMaxAge {
		return s.total, s.inUse, nil
	}
	ctx, cancel := context.WithTimeout(ctx, sizesTimeout)
	defer cancel()
	total, inUse, err = ask(ctx)
	if err != nil {
		return 0, 0, err
	}
	s.total, s.inUse, s.at = total, inUse, time.Now()
	return total, inUse, nil
}

// Forget makes the next read query again.
func (s *Sizes) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.at = time.Time{}
}

// Config holds the dependencies of a Service.
type Config struct {
	Keys    *keyspace.Keyspace
	Store   *kinetable.Store
	Space   *diskspace.Monitor
	Failure *failure.Latch
	Cluster membership.Cluster
	Log     *slog.Logger
	Sizes   *Sizes
}

// Service serves the parts of etcd's Maintenance API that don't write to the table.
type Service struct {
	Config
	logLimit *loglimit.Limiter
}

// New returns a Service.
func New(c Config) *Service { return &Service{Config: c, logLimit: loglimit.New(loglimit.EveryMinute)} }

// Status describes the serving member. DbSize is the table with its indexes, DbSizeInUse the part
// that holds rows, DbSizeQuota the size at which NOSPACE would be raised, 0 if that isn't known;
// all in bytes.
func (m *Service) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	if err := m.Failure.Err(); err != nil {
		return nil, err
	}
	total, inUse, err := m.Sizes.Read(ctx, m.Store.Size)
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, engine.Unavailable("the table's size could not be read: " + err.Error())
	}
	index, applied, term := m.Cluster.Raft()
	r := &pb.StatusResponse{
		Header: m.Keys.Header(), Version: EtcdVersion, StorageVersion: StorageVersion, DowngradeInfo: &pb.DowngradeInfo{},
		DbSize: total, DbSizeInUse: inUse, DbSizeQuota: m.Space.Quota(total),
		Leader: m.Cluster.Leader(), RaftIndex: index, RaftAppliedIndex: applied, RaftTerm: term,
	}
	if r.Leader == 0 {
		r.Errors = append(r.Errors, rpctypes.ErrorDesc(rpctypes.ErrGRPCNoLeader))
	}
	for _, a := range m.Space.List(pb.AlarmType_NONE) {
		r.Errors = append(r.Errors, a.String())
	}
	return r, nil
}

// versionFormat is what etcd accepts as a version to downgrade to: semver, or major and minor.
var versionFormat = regexp.MustCompile(`^[0-9]+\.[0-9]+(\.[0-9]+(-[^+]+)?(\+.+)?)?$`)

// errNoDowngrade refuses a downgrade, which prepares etcd's files for an earlier etcd.
var errNoDowngrade = status.Error(codes.FailedPrecondition,
	"etcdserver: kineshim has no etcd data files to downgrade. "+
		"To return to an earlier kineshim, install its package")

// errUnknownAction refuses what etcd refuses with code Unknown, which the endpoint would mistake
// for a failure of the database.
var errUnknownAction = status.Error(codes.Unimplemented, "etcdserver: unknown method")

// Downgrade is always refused. There is never a downgrade to cancel either; etcd responds to that
// with the cluster's version.
func (m *Service) Downgrade(_ context.Context, r *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	if err := m.Failure.Err(); err != nil {
		return nil, err
	}
	switch r.Action {
	case pb.DowngradeRequest_VALIDATE, pb.DowngradeRequest_ENABLE:
		if !versionFormat.MatchString(r.Version) {
			return nil, rpctypes.ErrGRPCWrongDowngradeVersionFormat
		}
		return nil, errNoDowngrade
	case pb.DowngradeRequest_CANCEL:
		return &pb.DowngradeResponse{Header: m.Keys.Header(), Version: ClusterVersion}, nil
	}
	return nil, errUnknownAction
}
