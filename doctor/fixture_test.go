package doctor

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/doctor/access"
	"kineshim/doctor/doctortest"
	"kineshim/doctor/probe"
	"kineshim/internal/config"
	"kineshim/internal/record"
	"kineshim/proto"
	raftmember "kineshim/raftwitness/member"
)

// noon is the time at which the checks run.
var noon = time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)

// kineshim is the service's user, and stranger is an unrelated user.
var (
	kineshim = access.User{Name: "kineshim", UID: 995, GIDs: []int{995}}
	stranger = access.User{Name: "jo", UID: 1000, GIDs: []int{1000}}
	rootUser = access.User{Name: "root", GIDs: []int{0}}
)

func stat(uid, gid int, mode fs.FileMode) access.Stat {
	return access.Stat{UID: uid, GID: gid, Mode: mode}
}

type fakeUsers []access.User

func (f fakeUsers) ByName(name string) (access.User, error) {
	for _, u := range f {
		if u.Name == name {
			return u, nil
		}
	}
	return access.User{}, errors.New("unknown user " + name)
}

func (f fakeUsers) ByID(uid int) (access.User, error) {
	for _, u := range f {
		if u.UID == uid {
			return u, nil
		}
	}
	return access.User{}, errors.New("unknown user")
}

// newNode returns node a with the test configuration plus extra YAML. Its service runs as kineshim.
func newNode(t *testing.T, more ...string) *node {
	t.Helper()
	dir := t.TempDir()
	path := doctortest.WriteFile(t, filepath.Join(dir, "kineshim.yaml"), doctortest.Config(dir)+strings.Join(more, "\n"))
	cfg, mistakes := loadConfig(path)
	if mistakes != nil {
		t.Fatal(mistakes)
	}
	n := &node{path: path, cfg: cfg, now: noon, user: serviceUser{kineshim, true}, unit: installedUnit()}
	n.self, n.others = membersOf(cfg, nil)
	return n
}

// member returns one of the other members.
func (n *node) member(t *testing.T, name string) member {
	t.Helper()
	for _, m := range n.others {
		if m.name == name {
			return m
		}
	}
	t.Fatal("no member", name)
	return member{}
}

// installedUnit returns the packaged unit in the running state.
func installedUnit() probe.Unit {
	return probe.Unit{
		"LoadState": "loaded", "UnitFileState": "enabled", "ActiveState": "active", "SubState": "running",
		"MainPID": "77", "User": "kineshim",
		"AmbientCapabilities": "cap_net_raw cap_net_admin", "CapabilityBoundingSet": "cap_net_raw cap_net_admin",
		"NeedDaemonReload": "no",
	}
}

// found returns the identities of a new cluster with the configured members.
func founded(cfg config.Node) map[string]raftmember.Identity {
	var voters []raftmember.Peer
	for name, m := range cfg.Members {
		role := record.Data
		if m.Witness() {
			role = record.Witness
		}
		voters = append(voters, raftmember.Peer{Name: name, Role: role, Raft: m.Raft})
	}
	ids := map[string]raftmember.Identity{}
	for _, id := range raftmember.Found(cfg.Name, cfg.Timing.HeartbeatTimeout, voters) {
		ids[id.Name] = id
	}
	return ids
}

// running returns the status that node a reports as the primary of a healthy cluster.
func runningStatus() *proto.StatusResponse {
	return &proto.StatusResponse{
		ClusterId: "c-1", Node: "a", Primary: "a", Serving: true, Armed: true, Version: "v1",
		Nodes: []*proto.NodeStatus{
			{Name: "a", Role: "data", Self: true, Reachable: true, State: &proto.NodeState{Version: "v1", Role: "primary"}},
			{Name: "b", Role: "data", Reachable: true, State: &proto.NodeState{Version: "v1", Role: "standby", Streaming: true}},
			{Name: "w", Role: "witness", Reachable: true},
		},
	}
}
