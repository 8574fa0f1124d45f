package config

import (
	"strings"
	"testing"
)

func TestCompleteMembers_NamesAMisspelledMember(t *testing.T) {
	enrolled := map[string]Member{
		"node1":   {Raft: "10.0.0.1:2384", Peer: "10.0.0.1:2383", Postgres: "10.0.0.1:5433"},
		"node2":   {Raft: "10.0.0.2:2384", Peer: "10.0.0.2:2383", Postgres: "10.0.0.2:5433"},
		"witness": {Raft: "10.0.0.3:2384"},
	}

	for name, addresses := range enrolled {
		for i := range name {
			typo := name[:i] + name[i+1:]
			n := Node{Name: "node1", Members: map[string]Member{typo: addresses}}

			want := "members." + typo + ": no member is named"
			if err := n.CompleteMembers(enrolled); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("CompleteMembers() = %v; want %q", err, want)
			}
		}
	}
}
