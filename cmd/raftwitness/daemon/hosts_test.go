package daemon

import (
	"log/slog"
	"slices"
	"testing"

	"kineshim/internal/netio/hostcache"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
)

func TestHosts_OnlyAWitnessOnSiteResolvesItsServers(t *testing.T) {
	const server = "127.0.0.2:2384"
	w := &witness{hosts: hostcache.Open(t.TempDir(), slog.New(slog.DiscardHandler))}
	defer w.hosts.Close()

	for serverID, want := range map[string]bool{member.NewServerID("w"): true, member.NewRemoteServerID("w"): false} {
		v := &voter{id: votertest.Identities(votertest.Promise, map[string]string{"a": server})["w"], voting: t.Context()}
		v.id.Peers[2].ServerID = serverID
		w.voters.Store(&[]*voter{v})

		cached := slices.Contains(w.memberAddresses(), server)
		_, err := w.resolver(v)(t.Context(), server)
		if cached != want || (err == nil) != want {
			t.Errorf("%s: cached: %t, for routes: %v; want resolved: %t", serverID, cached, err, want)
		}
	}
}
