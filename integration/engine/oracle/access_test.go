package oracle

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// accessOps is the number of operations in a sequence. One sequence runs for a given number of the
// requested checks, because each system needs tens of milliseconds for a password.
const (
	accessOps      = 200
	accessSequence = 1000
)

// subject is one of the two systems, with its users' tokens.
type subject struct {
	*system
	auth        pb.AuthClient
	maintenance pb.MaintenanceClient
	cluster     pb.ClusterClient
	tokens      map[string]string
}

func newSubject(s *system) *subject {
	return &subject{s, pb.NewAuthClient(s.conn), pb.NewMaintenanceClient(s.conn), pb.NewClusterClient(s.conn),
		map[string]string{}}
}

// as returns a context with the user's newest token; "" means no user.
func (s *subject) as(user string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	if token, ok := s.tokens[user]; ok {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	return ctx, cancel
}

// accessOp is an operation with its name and its outcome.
type accessOp struct {
	name string
	do   func(ctx context.Context, s *subject) (any, error)
}

// rpc creates an operation from a call of a client's method. look extracts the part of the response
// to compare; nil means none.
func rpc[C any, Q fmt.Stringer, R any](of func(*subject) C,
	method func(C, context.Context, Q, ...grpc.CallOption) (R, error), request Q, look func(R) any) accessOp {
	return accessOp{fmt.Sprintf("%T %v", request, request), func(ctx context.Context, s *subject) (any, error) {
		answer, err := method(of(s), ctx, request)
		if err != nil || look == nil {
			return nil, err
		}
		return look(answer), nil
	}}
}

// These are the clients whose methods rpc calls.
func auth(s *subject) pb.AuthClient               { return s.auth }
func kv(s *subject) pb.KVClient                   { return s.kv }
func lease(s *subject) pb.LeaseClient             { return s.lease }
func maintenance(s *subject) pb.MaintenanceClient { return s.maintenance }
func members(s *subject) pb.ClusterClient         { return s.cluster }

var (
	accessUsers = []string{"root", "alice", "bob"}
	accessRoles = []string{"root", "clerk", "reader"}
	accessKeys  = []string{"a", "b", "c", "ab", "\x00"}
	accessEnds  = []string{"", "", "b", "c", "d", "\x00", "a"}
)

func anyOf[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

// generateAccess is one random operation.
func generateAccess(r *rand.Rand) accessOp {
	user, role, key, end := anyOf(r, accessUsers), anyOf(r, accessRoles), []byte(anyOf(r, accessKeys)),
		[]byte(anyOf(r, accessEnds))
	perm := &authpb.Permission{PermType: authpb.Permission_Type(r.IntN(3)), Key: key, RangeEnd: end}
	prev := r.IntN(2) == 0
	read := &pb.RangeRequest{Key: key, RangeEnd: end}
	put := &pb.PutRequest{Key: key, Value: []byte("v"), PrevKv: prev}
	del := &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: prev}
	if r.IntN(4) == 0 {
		put.Lease = 7
	}
	switch r.IntN(25) {
	case 0:
		return rpc(auth, pb.AuthClient.UserAdd, &pb.AuthUserAddRequest{
			Name: user, Password: user, Options: &authpb.UserAddOptions{NoPassword: r.IntN(6) == 0}}, nil)
	case 1:
		return rpc(auth, pb.AuthClient.UserDelete, &pb.AuthUserDeleteRequest{Name: user}, nil)
	case 2:
		return rpc(auth, pb.AuthClient.UserChangePassword,
			&pb.AuthUserChangePasswordRequest{Name: user, Password: anyOf(r, []string{user, "other"})}, nil)
	case 3:
		return rpc(auth, pb.AuthClient.UserRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: user, Role: role}, nil)
	case 4, 5:
		return rpc(auth, pb.AuthClient.UserGrantRole, &pb.AuthUserGrantRoleRequest{User: user, Role: role}, nil)
	case 6:
		return rpc(auth, pb.AuthClient.RoleAdd, &pb.AuthRoleAddRequest{Name: anyOf(r, append(accessRoles, ""))}, nil)
	case 7:
		return rpc(auth, pb.AuthClient.RoleDelete, &pb.AuthRoleDeleteRequest{Role: role}, nil)
	case 8, 9:
		return rpc(auth, pb.AuthClient.RoleGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: perm}, nil)
	case 10:
		return rpc(auth, pb.AuthClient.RoleRevokePermission,
			&pb.AuthRoleRevokePermissionRequest{Role: role, Key: key, RangeEnd: end}, nil)
	case 11:
		return rpc(auth, pb.AuthClient.UserGet, &pb.AuthUserGetRequest{Name: user},
			func(a *pb.AuthUserGetResponse) any { return a.Roles })
	case 12:
		return rpc(auth, pb.AuthClient.RoleGet, &pb.AuthRoleGetRequest{Role: role},
			func(a *pb.AuthRoleGetResponse) any { return a.Perm })
	case 13:
		return rpc(auth, pb.AuthClient.UserList, &pb.AuthUserListRequest{}, func(a *pb.AuthUserListResponse) any {
			slices.Sort(a.Users)
			return a.Users
		})
	case 14:
		return rpc(auth, pb.AuthClient.RoleList, &pb.AuthRoleListRequest{}, func(a *pb.AuthRoleListResponse) any {
			slices.Sort(a.Roles)
			return a.Roles
		})
	case 15:
		if r.IntN(4) == 0 {
			return rpc(auth, pb.AuthClient.AuthDisable, &pb.AuthDisableRequest{}, nil)
		}
		return rpc(auth, pb.AuthClient.AuthEnable, &pb.AuthEnableRequest{}, nil)
	case 16:
		return rpc(auth, pb.AuthClient.AuthStatus, &pb.AuthStatusRequest{}, func(a *pb.AuthStatusResponse) any {
			return []any{a.Enabled, a.AuthRevision}
		})
	case 17, 18:
		return login(user, anyOf(r, []string{user, user, "other"}))
	case 19:
		return reading(read)
	case 20:
		return rpc(kv, pb.KVClient.Put, put,
			func(a *pb.PutResponse) any { return []any{a.Header.Revision, a.PrevKv} })
	case 21:
		return rpc(kv, pb.KVClient.DeleteRange, del,
			func(a *pb.DeleteRangeResponse) any { return []any{a.Header.Revision, a.Deleted, a.PrevKvs} })
	case 22:
		txn := &pb.TxnRequest{Compare: []*pb.Compare{
			{Key: key, RangeEnd: end, Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: 1}}}}
		for _, branch := range []*[]*pb.RequestOp{&txn.Success, &txn.Failure} {
			switch r.IntN(4) {
			case 0:
				*branch = []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}
			case 1:
				*branch = []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: read}}}
			case 2:
				*branch = []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: del}}}
			}
		}
		if r.IntN(3) == 0 {
			txn = &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn}}}}
		}
		return rpc(kv, pb.KVClient.Txn, txn,
			func(a *pb.TxnResponse) any { return []any{a.Header.Revision, a.Succeeded, len(a.Responses)} })
	case 23:
		return watching(&pb.WatchCreateRequest{Key: key, RangeEnd: end})
	}
	return other(r)
}

func login(user, password string) accessOp {
	return accessOp{"authenticate " + user + " " + password, func(ctx context.Context, s *subject) (any, error) {
		answer, err := s.auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: password})
		if err == nil {
			s.tokens[user] = answer.Token
		}
		return err == nil, err
	}}
}

func reading(request *pb.RangeRequest) accessOp {
	return rpc(kv, pb.KVClient.Range, request,
		func(a *pb.RangeResponse) any { return []any{a.Header.Revision, a.Kvs, a.Count} })
}

// watching creates a watch, and reports whether that was permitted.
func watching(request *pb.WatchCreateRequest) accessOp {
	if len(request.RangeEnd) == 1 && request.RangeEnd[0] == 0 {
		request.RangeEnd = []byte("z") // etcd treats an open end as none; we require permission for the whole range
	}
	return accessOp{fmt.Sprint("watch ", request), func(ctx context.Context, s *subject) (any, error) {
		stream, err := s.watch.Watch(ctx)
		if err != nil {
			return nil, err
		}
		if err := stream.Send(&pb.WatchRequest{
			RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}); err != nil {
			return nil, err
		}
		answer, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		return []any{answer.Created, answer.Canceled, answer.CancelReason}, nil
	}}
}

// other are requests that don't concern a key of their own.
func other(r *rand.Rand) accessOp {
	switch r.IntN(9) {
	case 0:
		return rpc(lease, pb.LeaseClient.LeaseGrant, &pb.LeaseGrantRequest{ID: 7, TTL: 1000}, nil)
	case 1:
		return rpc(lease, pb.LeaseClient.LeaseRevoke, &pb.LeaseRevokeRequest{ID: 7}, nil)
	case 2:
		return rpc(lease, pb.LeaseClient.LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: 7, Keys: r.IntN(2) == 0},
			func(a *pb.LeaseTimeToLiveResponse) any { slices.SortFunc(a.Keys, slices.Compare); return a.Keys })
	case 3:
		return rpc(lease, pb.LeaseClient.LeaseLeases, &pb.LeaseLeasesRequest{}, nil)
	case 4:
		return accessOp{"keep alive", func(ctx context.Context, s *subject) (any, error) {
			stream, err := s.lease.LeaseKeepAlive(ctx)
			if err != nil {
				return nil, err
			}
			if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: 7}); err != nil {
				return nil, err
			}
			answer, err := stream.Recv()
			return answer.GetTTL(), err
		}}
	case 5:
		return rpc(maintenance, pb.MaintenanceClient.Status, &pb.StatusRequest{}, nil)
	case 6:
		return rpc(maintenance, pb.MaintenanceClient.HashKV, &pb.HashKVRequest{}, nil)
	case 7:
		return rpc(maintenance, pb.MaintenanceClient.Alarm, &pb.AlarmRequest{}, nil)
	}
	return rpc(members, pb.ClusterClient.MemberList, &pb.MemberListRequest{}, nil)
}

// compareAccess runs the operation as the user on both systems, and returns how they differ; "" if
// they don't.
func compareAccess(both [2]*subject, user string, op accessOp) string {
	var came [2]string
	for i, s := range both {
		ctx, cancel := s.as(user)
		answer, err := op.do(ctx, s)
		cancel()
		came[i] = fmt.Sprint(answer)
		if err != nil {
			if status.Convert(err).Message() == "auth: authentication failed, password was given for no password user" {
				err = rpctypes.ErrGRPCAuthFailed // etcd's error has no code; ours is the same as for a wrong password
			}
			came[i] = fmt.Sprintf("%v: %s", status.Code(err), status.Convert(err).Message())
		}
	}
	if came[0] == came[1] {
		return ""
	}
	return fmt.Sprintf("as %q, %s:\n  %s: %s\n  %s: %s", user, op.name, both[0].name, came[0], both[1].name, came[1])
}

// The test applies the same random changes of users, roles and permissions, and requests of all
// kinds by various users, to etcd and to kineshim.
func TestAccessControl_MatchesEtcd(t *testing.T) {
	seed := rand.Uint64()
	for n := range max(1, checks()/accessSequence) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, uint64(n)))
			p, err := etcdAndNative()
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := p.close(); err != nil {
					t.Error(err)
				}
			}()
			both := [2]*subject{newSubject(p.ref), newSubject(p.own)}
			var story []string
			try := func(user string, op accessOp) {
				story = append(story, fmt.Sprintf("as %q: %s", user, op.name))
				if how := compareAccess(both, user, op); how != "" {
					t.Fatalf("seed %d: %s\nafter\n%s", seed, how, strings.Join(story, "\n"))
				}
			}
			for _, op := range furnish() {
				try("", op)
			}
			try("", login("root", "root"))
			try("", login("alice", "alice"))
			for range accessOps {
				who := anyOf(r, append(accessUsers, "root", "root", "")) // root, so that something happens
				try(who, generateAccess(r))
				if r.IntN(60) == 0 {
					// Our tokens survive a restart and etcd's don't, so every user gets a new one.
					if err := errors.Join(both[0].restart(false), both[1].restart(false)); err != nil {
						t.Fatal(err)
					}
					for _, s := range both {
						clear(s.tokens)
					}
				}
			}
		})
	}
}

// furnish creates root, and alice with some permissions, and enables access control.
func furnish() []accessOp {
	add := func(name string) accessOp {
		return rpc(auth, pb.AuthClient.UserAdd, &pb.AuthUserAddRequest{Name: name, Password: name}, nil)
	}
	role := func(name string) accessOp {
		return rpc(auth, pb.AuthClient.RoleAdd, &pb.AuthRoleAddRequest{Name: name}, nil)
	}
	give := func(user, role string) accessOp {
		return rpc(auth, pb.AuthClient.UserGrantRole, &pb.AuthUserGrantRoleRequest{User: user, Role: role}, nil)
	}
	permit := rpc(auth, pb.AuthClient.RoleGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: "clerk",
		Perm: &authpb.Permission{PermType: authpb.READWRITE, Key: []byte("a"), RangeEnd: []byte("c")}}, nil)
	enable := rpc(auth, pb.AuthClient.AuthEnable, &pb.AuthEnableRequest{}, nil)
	return []accessOp{add("root"), role("root"), give("root", "root"), add("alice"), role("clerk"), permit,
		give("alice", "clerk"), enable}
}
