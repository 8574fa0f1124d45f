package daemon

import (
	"context"
	"encoding/json"
	"net"
	"strings"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

func TestDeathwatch_NotifiesWitnessFirstAtConfiguredAddress(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ids := member.Found("a", time.Second, []member.Peer{
		{Name: "a", Role: record.Data, Raft: "127.0.0.1:1"},
		{Name: "w", Role: record.Witness, Raft: "127.0.0.1:1"},
		{Name: "b", Role: record.Data, Raft: "127.0.0.1:1"},
	})
	authority, err := pki.NewAuthority(ids[0].ClusterID, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	e, err := ids[0].Enrolment(authority, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := e.Save(dir); err != nil {
		t.Fatal(err)
	}
	cfg := config.Node{Name: "a", DataDir: dir,
		Members: map[string]config.Member{"a": {}, "b": {}, "w": {Raft: ln.Addr().String()}}}
	b, err := json.Marshal(newDeathwatchConfig(cfg, ids[0]))
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(ids[0].Peers[1].Raft, ln.Addr().String()) {
		t.Error("the node's own identity has been changed")
	}
	m, err := departureMessage(b)
	if err != nil || m.First != "w" || m.Second != "b" {
		t.Fatalf("%+v, %v", m, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- m.Notify(ctx, "w", 7) }()
	c, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if err := <-result; err == nil || !strings.Contains(err.Error(), "notify w") {
		t.Error(err)
	}
}

// The deathwatch's config must fit into an empty pipe.
func TestDeathwatchConfig_LongNamesFit(t *testing.T) {
	name := func(c string) string { return strings.Repeat(c, 63) }
	address := strings.Repeat("x", 253) + ":65535"
	var peers []member.Peer
	cfg := config.Node{Name: name("a"), Members: map[string]config.Member{},
		Log: config.Log{Level: "debug", Format: "json"}}
	for _, c := range []string{"a", "b", "w"} {
		peers = append(peers, member.Peer{Name: name(c), Role: record.Witness, Raft: address})
		cfg.Members[name(c)] = config.Member{Raft: address}
	}
	b, err := json.Marshal(newDeathwatchConfig(cfg, member.Found(name("a"), time.Second, peers)[0]))
	if err != nil || len(b) > 3900 {
		t.Errorf("%d bytes, %v", len(b), err)
	}
}
