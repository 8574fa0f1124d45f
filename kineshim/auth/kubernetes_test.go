package auth

import (
	"os"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// documented returns the State that the manual's commands create: the user k3s has the role
// kubernetes.
func documented(t *testing.T) *State {
	t.Helper()
	text, err := os.ReadFile("../../docs/reference/etcd-endpoint.md")
	if err != nil {
		t.Fatal(err)
	}
	s := must(New().AddUser(&pb.AuthUserAddRequest{Name: root}, hash(t, "r")))
	s = must(s.GrantRole(root, root))
	s = must(s.AddUser(&pb.AuthUserAddRequest{Name: "k3s", Options: &authpb.UserAddOptions{NoPassword: true}}, nil))
	s = must(s.AddRole("kubernetes"))
	granted := 0
	for line := range strings.Lines(string(text)) {
		command, _, _ := strings.Cut(line, "#")
		f := strings.Fields(command)
		if len(f) < 6 || strings.Join(f[:5], " ") != "etcdctl role grant-permission kubernetes readwrite" {
			continue
		}
		p := &authpb.Permission{PermType: authpb.READWRITE, Key: []byte(f[5])}
		if len(f) > 6 && f[6] == "--prefix" {
			p.RangeEnd = prefixEnd(f[5])
		}
		s = must(s.GrantPermission("kubernetes", p))
		granted++
	}
	if granted == 0 {
		t.Fatal("the manual grants the role kubernetes nothing")
	}
	return must(must(s.GrantRole("k3s", "kubernetes")).Enable([]byte("key")))
}

// prefixEnd returns the end of the range of all keys with the prefix.
func prefixEnd(prefix string) []byte {
	end := []byte(prefix)
	end[len(end)-1]++
	return end
}

// kubernetesRequests lists the requests of k3s, RKE2 and an API server, except for the compaction
// itself. k3s lists /bootstrap without a slash at its end.
func kubernetesRequests() map[string]any {
	const lock, pod = "/bootstrap/0123456789ab", "/registry/pods/default/x"
	put := func(key string, lease int64) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Lease: lease}}}
	}
	get := func(key string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: read(key, "")}}
	}
	remove := func(key string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key)}}}
	}
	change := func(key string, then *pb.RequestOp) *pb.TxnRequest {
		return &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte(key), Target: pb.Compare_MOD}},
			Success: []*pb.RequestOp{then}, Failure: []*pb.RequestOp{get(key)}}
	}
	return map[string]any{
		"list the bootstrap keys": read("/bootstrap", string(prefixEnd("/bootstrap"))),
		"lock the bootstrap":      change(lock, put(lock, 0)),
		"unlock it":               change(lock, remove(lock)),
		"health check":            read("/registry/health", ""),
		"version":                 &pb.StatusRequest{},
		"list pods":               read("/registry/pods/", "/registry/pods0"),
		"watch pods": &pb.WatchCreateRequest{Key: []byte("/registry/pods/"),
			RangeEnd: []byte("/registry/pods0")},
		"lease for events":          &pb.LeaseGrantRequest{TTL: 3660},
		"create with a lease":       change(pod, put("/registry/events/x", 7)),
		"delete a pod":              change(pod, remove(pod)),
		"take turns to compact":     change("compact_rev_key", put("compact_rev_key", 0)),
		"watch what was compacted":  &pb.WatchCreateRequest{Key: []byte("compact_rev_key")},
		"read what was compacted":   read("compact_rev_key", ""),
		"the end of a long listing": read("/registry/pods/default/x\x00", "/registry/pods0"),
	}
}

func TestPermit_DocumentedKubernetesRole(t *testing.T) {
	s, k3s := documented(t), Caller{Name: "k3s", Known: true}
	for what, request := range kubernetesRequests() {
		if err := s.Permit(k3s, request, fakeLeases{}); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	for what, request := range map[string]any{
		"compact": &pb.CompactionRequest{Revision: 5}, "another application's key": read("/shop/x", ""),
		"users": &pb.AuthUserAddRequest{Name: "x"},
	} {
		if err := s.Permit(k3s, request, fakeLeases{}); err != rpctypes.ErrGRPCPermissionDenied {
			t.Errorf("%s, which is for root: %v", what, err)
		}
	}
	s = must(s.GrantRole("k3s", root))
	if err := s.Permit(k3s, &pb.CompactionRequest{Revision: 5}, fakeLeases{}); err != nil {
		t.Errorf("compact with the role root: %v", err)
	}
}
