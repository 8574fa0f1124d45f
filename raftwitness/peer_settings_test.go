package raftwitness

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"kineshim/raftwitness/votertest"
)

func TestExchangeSettings_OnlyDataNodesMayCall(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	authority := votertest.NewAuthority(t, c.ids["a"].ClusterID)
	for _, name := range votertest.Names {
		c.nodes[name].cfg.Credentials = votertest.Enrolled(t, authority, c.ids[name], time.Hour)
		if name != "b" { // which answers like a version without settings
			c.nodes[name].cfg.Settings = func(caller string, request []byte) []byte {
				if caller == c.ids["w"].ServerID {
					t.Error("the witness's request was handled")
				}
				return bytes.ToUpper(request)
			}
		}
		c.start(name)
	}
	c.leader()
	request := bytes.Repeat([]byte("x"), 1<<20)
	exchange := func(from, to string) ([]byte, error) {
		peer := votertest.Peer(t, c.ids[from], to)
		return c.node(from).SideChannel().ExchangeSettings(t.Context(), peer.Member, request)
	}
	for _, to := range []string{"a", "w"} {
		if reply, err := exchange("b", to); err != nil || !bytes.Equal(reply, bytes.ToUpper(request)) {
			t.Errorf("b to %s: %d bytes, %v", to, len(reply), err)
		}
	}
	if _, err := exchange("a", "b"); err == nil {
		t.Errorf("a to b: %v", err)
	}
	if _, err := exchange("w", "a"); err == nil || !strings.Contains(err.Error(), "only a data node") {
		t.Errorf("w to a: %v", err)
	}
}
