package main

import (
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/watchcheck"
)

// watchesPerNode is how many streams watch the round's keys at each node.
const watchesPerNode = 4

// watchResult summarizes the watches at one node.
type watchResult struct {
	Streams int `json:"streams"`
	Events  int `json:"events"`
	// Violations are counted by rule.
	Violations map[watchcheck.Rule]int `json:"violations"`
}

func (r *watchResult) add(o watchResult) {
	r.Streams += o.Streams
	r.Events += o.Events
	if r.Violations == nil {
		r.Violations = map[watchcheck.Rule]int{}
	}
	for rule, n := range o.Violations {
		r.Violations[rule] += n
	}
}

// watch opens streams with a watch of all keys each, as kube-apiserver does, at the node of a kind
// of client. Its process must survive, so each closed stream counts against the server.
func (m *measurement) watch(client, node string) error {
	conn, err := audit.Connect(m.b.address(node))
	if err != nil {
		return err
	}
	m.conns = append(m.conns, conn)
	for i := range watchesPerNode {
		name := fmt.Sprintf("%s, stream %d", client, i)
		s := watchcheck.NewStream(name, node, etcdserverpb.NewWatchClient(conn), watchcheck.NewLives(), m.Saw)
		s.AsksProgress = true
		s.Add("", &etcdserverpb.WatchCreateRequest{Key: []byte(m.Prefix), StartRevision: m.First,
			RangeEnd: []byte(clientv3.GetPrefixRangeEnd(m.Prefix)), PrevKv: true, ProgressNotify: true})
		m.streams[client] = append(m.streams[client], s)
		m.Watch(s)
	}
	return nil
}

// watched summarizes the closed streams by kind of client.
func (m *measurement) watched(found []watchcheck.Violation) map[string]watchResult {
	out := map[string]watchResult{}
	for client, streams := range m.streams {
		r := watchResult{Streams: len(streams), Violations: map[watchcheck.Rule]int{}}
		for _, s := range streams {
			for _, w := range s.Watches() {
				r.Events += len(w.Events())
			}
		}
		for _, v := range found {
			if strings.HasPrefix(v.Of, client+",") {
				r.Violations[v.Rule]++
			}
		}
		out[client] = r
	}
	return out
}
