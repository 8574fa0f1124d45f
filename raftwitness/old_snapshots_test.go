package raftwitness

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/votertest"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

func TestFSM_RecordNeverRegresses(t *testing.T) {
	f := newFSM(votertest.Log("a"), func() {})
	snapshot := func(index, epoch uint64) io.ReadCloser {
		b, err := json.Marshal(applied{index, record.Record{Epoch: epoch}})
		if err != nil {
			t.Fatal(err)
		}
		return io.NopCloser(bytes.NewReader(b))
	}
	for _, s := range []struct{ index, epoch, wantEpoch uint64 }{{10, 3, 3}, {7, 2, 3}, {12, 4, 4}} {
		if err := f.Restore(snapshot(s.index, s.epoch)); err != nil {
			t.Fatal(err)
		}
		if got := f.state.Load().Record.Epoch; got != s.wantEpoch {
			t.Errorf("after the snapshot up to %d: epoch %d, want %d", s.index, got, s.wantEpoch)
		}
	}
	if err, _ := f.Apply(&raft.Log{Index: 12}).(error); !errors.Is(err, ErrUnknownOutcome) || f.state.Load().Index != 12 {
		t.Errorf("an entry that was applied before: %v, index %d", err, f.state.Load().Index)
	}
}

// hashicorp/raft treats the snapshot that it wrote last as the latest one.
func TestOvertakenSnapshotIsDropped(t *testing.T) {
	f := newFSM(votertest.Log("a"), func() {})
	s, err := f.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Restore(io.NopCloser(bytes.NewBufferString(`{"Index":9}`))); err != nil {
		t.Fatal(err)
	}
	if err := s.Persist(&sink{}); !errors.Is(err, errOvertaken) {
		t.Errorf("%v", err)
	}
}

// brokenLogs fails to store entries while broken, like a full disk.
type brokenLogs struct {
	raft.LogStore
	broken atomic.Bool
}

func (b *brokenLogs) StoreLogs(l []*raft.Log) error {
	if b.broken.Load() {
		return errors.New("no space left on device")
	}
	return b.LogStore.StoreLogs(l)
}

// aloneWith makes b continue alone, with logs between it and its disk, and re-enrolls the others.
func (c *testCluster) aloneWith(logs func(raft.LogStore) raft.LogStore, others ...string) {
	c.t.Helper()
	c.initialize()
	c.lead("a")
	c.introduced()
	c.agree()
	for _, name := range []string{"a", "w", "b"} {
		c.stop(name)
	}
	c.start("b")
	c.goAlone("b")
	c.nodes["b"].cfg.logs = logs
	c.start("b")
	c.leadsAlone("b")
	c.proposeAt("b", record.Command{Kind: record.Timeline, Timeline: 2})
	for _, name := range others {
		c.reenroll("b", name)
	}
}

// proposeAt makes the leader commit the command in the current epoch.
func (c *testCluster) proposeAt(leader string, cmd record.Command) {
	c.t.Helper()
	r, _ := c.node(leader).Record()
	cmd.By, cmd.Epoch = leader, r.Epoch
	if err := c.node(leader).Propose(c.t.Context(), cmd); err != nil {
		c.t.Fatalf("propose %s: %v", cmd.Kind, err)
	}
}

// offerSnapshot has the leader send its latest snapshot, as hashicorp/raft does after enough
// rejected entries.
func (c *testCluster) offerSnapshot(leader, to string) raft.InstallSnapshotResponse {
	c.t.Helper()
	n := c.node(leader)
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(n.cfg.Dir, snapshotsKept, newLogger(votertest.Log(leader)))
	if err != nil {
		c.t.Fatal(err)
	}
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		c.t.Fatalf("%d snapshots, %v", len(list), err)
	}
	m, content, err := snapshots.Open(list[0].ID)
	if err != nil {
		c.t.Fatal(err)
	}
	defer content.Close()
	req := raft.InstallSnapshotRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(c.ids[leader].ServerID), Addr: []byte(c.ids[leader].ServerID),
		SnapshotVersion: m.Version, Term: n.Term(), LastLogIndex: m.Index, LastLogTerm: m.Term, Size: m.Size,
		Configuration: raft.EncodeConfiguration(m.Configuration), ConfigurationIndex: m.ConfigurationIndex,
	}
	var resp raft.InstallSnapshotResponse
	id := c.ids[to].ServerID
	if err := n.voter.InstallSnapshot(raft.ServerID(id), raft.ServerAddress(id), &req, &resp, content); err != nil {
		c.t.Fatal(err)
	}
	return resp
}

// b continued alone, so its log begins with a snapshot. The others were re-enrolled, and a was
// promoted while b's disk was full. The record in a's latest snapshot is still "b, alone", and must
// not replace b's newer one.
func TestOldSnapshotDoesNotReplaceTheRecord(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	logs := &brokenLogs{}
	c.aloneWith(func(s raft.LogStore) raft.LogStore { logs.LogStore = s; return logs }, "w", "a")
	r, _ := c.node("b").Record()
	m, _ := r.Member("a")
	c.proposeAt("b", record.Command{Kind: record.Pair, Node: "a", Timeline: 2, ServerID: m.ServerID})
	before := c.agreeUnder("a")
	voters := c.node("b").raft.GetConfiguration().Configuration()

	logs.broken.Store(true)
	c.proposeAt("a", record.Command{Kind: record.Promote, Node: "a", Timeline: 2})
	if resp := c.offerSnapshot("a", "b"); !resp.Success {
		t.Errorf("the snapshot was not acknowledged: %+v", resp)
	}
	if r, _ := c.node("b").Record(); cmp.Diff(before, *r) != "" {
		t.Error(cmp.Diff(before, *r))
	}
	if now := c.node("b").raft.GetConfiguration().Configuration(); cmp.Diff(voters, now) != "" {
		t.Error(cmp.Diff(voters, now))
	}
	logs.broken.Store(false)
	if after := c.agree(); after.Epoch != before.Epoch+1 || after.Primary != "a" {
		t.Errorf("%+v", after)
	}
}

// The first answers of a newly enrolled voter are lost, and the leader's log begins with a
// snapshot.
func TestVoterWhoseFirstAnswersAreLostFollows(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, votertest.Promise)
	c.aloneWith(nil, "a")
	logs := &slowFirst{}
	c.nodes["w"].cfg.logs = func(s raft.LogStore) raft.LogStore { logs.LogStore = s; return logs }
	c.reenroll("b", "w")
	testenv.Until(t, "the leader counts on w", func() bool {
		behind, ok := c.node(c.leader()).Status().Followed["w"]
		return ok && behind < time.Second
	})
	if !logs.slow.Load() {
		t.Fatal("no answer came late")
	}
	// Without b, it elects a.
	c.agree()
	c.introduced()
	c.stop("b")
	testenv.Until(t, "a leads", func() bool { return c.node("a").LeaseLeft() > 0 })
}

// slowFirst stores the first entries so slowly that the leader stops waiting for the answer.
type slowFirst struct {
	raft.LogStore
	slow atomic.Bool
}

func (s *slowFirst) StoreLogs(l []*raft.Log) error {
	err := s.LogStore.StoreLogs(l)
	if !s.slow.Swap(true) {
		time.Sleep(minRPCTimeout + minRPCTimeout/2)
	}
	return err
}

// The heartbeats of a leader whose disk hangs must not keep the others from electing another.
func TestLeaderWhoseLogHangsIsReplaced(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	hang := make(chan struct{})
	logs := &hangingLogs{hang: hang}
	c.nodes["a"].cfg.logs = func(s raft.LogStore) raft.LogStore { logs.LogStore = s; return logs }
	for _, name := range votertest.Names {
		c.start(name)
	}
	c.initialize()
	c.lead("a")
	logs.hangs.Store(true)
	go c.node("a").Propose(t.Context(), record.Command{Kind: record.Pause, By: "a", Epoch: 1})
	testenv.Until(t, "b leads", func() bool { return c.node("b").LeaseLeft() > 0 })
	close(hang)
	c.agree()
}

type hangingLogs struct {
	raft.LogStore
	hangs atomic.Bool
	hang  chan struct{}
}

func (h *hangingLogs) StoreLogs(l []*raft.Log) error {
	if h.hangs.Load() {
		<-h.hang
	}
	return h.LogStore.StoreLogs(l)
}
