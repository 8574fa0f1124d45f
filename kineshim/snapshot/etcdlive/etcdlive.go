// Package etcdlive reads all keys of a running etcd at one revision.
package etcdlive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/url"
	"slices"
	"time"

	"kineshim/internal/netio/mdns"
	"kineshim/kineshim/snapshot"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// pageKeys is how many keys are read at once.
	pageKeys = 500
	// leasesAtOnce is how many leases are queried concurrently. etcd has no bulk request.
	leasesAtOnce = 64
	// dialTimeout is the timeout for the first connection, and callTimeout for each request.
	dialTimeout = 10 * time.Second
	callTimeout = time.Minute
)

// Config describes how to connect.
type Config struct {
	Endpoints      []string
	TLS            *tls.Config // nil: the system's CAs
	User, Password string
}

// source reads an etcd at a revision.
type source struct {
	kv       etcdserverpb.KVClient
	lease    etcdserverpb.LeaseClient
	revision int64
}

// Open connects to an etcd. It changes nothing there.
func Open(ctx context.Context, c Config) (*snapshot.Content, io.Closer, error) {
	if err := checkMulticastNames(ctx, c.Endpoints); err != nil {
		return nil, nil, err
	}

	client, err := clientv3.New(clientv3.Config{
		Endpoints: c.Endpoints, TLS: c.TLS, Username: c.User, Password: c.Password, Context: ctx,
		DialTimeout: dialTimeout, Logger: zap.NewNop(),
	})
	if err != nil {
		return nil, nil, explain(err)
	}
	content, err := Read(ctx, client.ActiveConnection())
	if err != nil {
		return nil, nil, errors.Join(explain(err), client.Close())
	}
	content.Omitted = append(content.Omitted, snapshot.OmittedEtcdState)
	return content, client, nil
}

// checkMulticastNames returns an error if all endpoints are multicast names that aren't found. gRPC
// would report only the text of a failed lookup, or a timeout.
func checkMulticastNames(ctx context.Context, endpoints []string) error {
	var errs []error
	for _, endpoint := range endpoints {
		u, err := url.Parse(endpoint)
		if err != nil || !mdns.IsName(u.Hostname()) {
			return nil
		}

		if _, err = net.DefaultResolver.LookupHost(ctx, u.Hostname()); err == nil {
			return nil
		}
		errs = append(errs, mdns.Explain(err))
	}
	return errors.Join(errs...)
}

// explain adds what to do if etcd can't be reached or refuses the client.
func explain(err error) error {
	switch {
	case errors.Is(err, rpctypes.ErrUserEmpty), errors.Is(err, rpctypes.ErrAuthFailed),
		errors.Is(err, rpctypes.ErrPermissionDenied):
		return fmt.Errorf("%w: ETCDCTL_USER and ETCDCTL_PASSWORD must name a user that can read all keys, such as root", err)
	case errors.Is(err, context.DeadlineExceeded), status.Code(err) == codes.Unavailable:
		return fmt.Errorf("%w\netcd is not reachable: check the address, and --cacert, --cert and --key", err)
	}
	return err
}

// Read returns the content at the current revision. Its Rows use the connection.
func Read(ctx context.Context, conn grpc.ClientConnInterface) (*snapshot.Content, error) {
	s := &source{kv: etcdserverpb.NewKVClient(conn), lease: etcdserverpb.NewLeaseClient(conn)}
	c := &snapshot.Content{Rows: s.rows}
	c.Header.Taken, c.Header.Compacted = time.Now(), -1
	// Leases can expire during the read, so they are listed before and after the revision is chosen.
	// Every lease that a key has at that revision is in one of the lists.
	if err := s.leases(ctx, c); err != nil {
		return nil, err
	}
	all := &etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true}
	r, err := s.read(ctx, all)
	if err != nil {
		return nil, err
	}
	s.revision = r.GetHeader().GetRevision()
	c.Header.Revision, c.Header.Keys = s.revision, r.GetCount()
	if err := s.leases(ctx, c); err != nil {
		return nil, err
	}
	if err := s.timesLeft(ctx, c.Leases); err != nil {
		return nil, err
	}
	c.Header.Leases = int64(len(c.Leases))
	c.Omitted = omittedAccess(ctx, etcdserverpb.NewAuthClient(conn))
	return c, nil
}

// omittedAccess describes the server's users and roles, if it has any. The API doesn't return
// password hashes, so they can't be copied.
func omittedAccess(ctx context.Context, auth etcdserverpb.AuthClient) []string {
	const remedy = "; only a snapshot carries them, with shimctl snapshot restore or etcdutl"
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	users, err := auth.UserList(ctx, &etcdserverpb.AuthUserListRequest{})
	var roles *etcdserverpb.AuthRoleListResponse
	if err == nil {
		roles, err = auth.RoleList(ctx, &etcdserverpb.AuthRoleListRequest{})
	}
	switch {
	case status.Code(err) == codes.Unimplemented:
		return nil
	case err != nil:
		return []string{fmt.Sprintf("users and roles, which could not be listed (%v)%s", rpctypes.Error(err), remedy)}
	case len(users.GetUsers())+len(roles.GetRoles()) == 0:
		return nil
	}
	return []string{fmt.Sprintf("users (%d) and roles (%d)%s", len(users.GetUsers()), len(roles.GetRoles()), remedy)}
}

// leases adds the leases that exist to the content, in the order of their IDs.
func (s *source) leases(ctx context.Context, c *snapshot.Content) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	all, err := s.lease.LeaseLeases(ctx, &etcdserverpb.LeaseLeasesRequest{})
	if status.Code(err) == codes.Unimplemented {
		return errors.New("this server can't list its leases. Back up a kineshim with engine: kine using pg_dump; " +
			"see docs/recover/snapshots.md")
	}
	if err != nil {
		return fmt.Errorf("list the leases: %w", rpctypes.Error(err))
	}
	for _, l := range all.GetLeases() {
		c.Leases = append(c.Leases, snapshot.Lease{ID: l.GetID(), TTL: 1})
	}
	slices.SortFunc(c.Leases, func(a, b snapshot.Lease) int { return cmp.Compare(a.ID, b.ID) })
	c.Leases = slices.Compact(c.Leases)
	return nil
}

// timesLeft completes the leases. One that has expired is kept, with no time left: its keys may still
// be there at the revision.
func (s *source) timesLeft(ctx context.Context, leases []snapshot.Lease) error {
	many, ctx := errgroup.WithContext(ctx)
	many.SetLimit(leasesAtOnce)
	for i := range leases {
		many.Go(func() error { return s.timeLeft(ctx, &leases[i]) })
	}
	return many.Wait()
}

// timeLeft completes a lease, unless it has expired.
func (s *source) timeLeft(ctx context.Context, l *snapshot.Lease) error {
	t, err := s.lease.LeaseTimeToLive(ctx, &etcdserverpb.LeaseTimeToLiveRequest{ID: l.ID})
	if err != nil && !errors.Is(rpctypes.Error(err), rpctypes.ErrLeaseNotFound) {
		return fmt.Errorf("read lease %x: %w", l.ID, rpctypes.Error(err))
	}
	if err == nil && t.GetTTL() > 0 {
		l.TTL = max(t.GetGrantedTTL(), t.GetTTL())
		l.Remaining = time.Duration(t.GetTTL()) * time.Second
	}
	return nil
}

// rows reads all keys in ascending order, at the revision.
func (s *source) rows(ctx context.Context, yield func(snapshot.Row) error) error {
	next := []byte{0}
	for {
		page := &etcdserverpb.RangeRequest{Key: next, RangeEnd: []byte{0}, Limit: pageKeys, Revision: s.revision}
		r, err := s.read(ctx, page)
		if err != nil {
			return err
		}
		kvs := r.GetKvs()
		for _, kv := range kvs {
			row := snapshot.Row{Key: string(kv.GetKey()), Value: kv.GetValue(), Lease: kv.GetLease(),
				Create: kv.GetCreateRevision(), Mod: kv.GetModRevision(), Version: kv.GetVersion()}
			if err := yield(row); err != nil {
				return err
			}
		}
		if !r.GetMore() || len(kvs) == 0 {
			return nil
		}
		next = append(bytes.Clone(kvs[len(kvs)-1].GetKey()), 0)
	}
}

func (s *source) read(ctx context.Context, request *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	r, err := s.kv.Range(ctx, request, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted) {
		return nil, errors.New("the revision was compacted while it was being read: try again")
	}
	if err != nil {
		return nil, fmt.Errorf("read the keys: %w", rpctypes.Error(err))
	}
	return r, nil
}
