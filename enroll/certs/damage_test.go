package certs

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
)

// The node has the files of a cluster that has renewed its CA, and is doing so again.
func TestLoad_DamagedFileIsRepairedOrNamedWithTheRemedy(t *testing.T) {
	data, log := votertest.MemoryDir(t), slog.New(slog.DiscardHandler)
	dir := member.CertificatesDir(data)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	id := votertest.Identities(votertest.Promise, map[string]string{"a": "a:1", "b": "b:1", "w": "w:1"})["a"]
	cfg := config.Node{
		Name: "a", DataDir: data, CertificateLifetime: time.Hour,
		Members: map[string]config.Member{"a": {Raft: "127.0.0.1:1", Peer: "127.0.0.1:2", Postgres: "127.0.0.1:3"}},
	}
	first := votertest.NewAuthority(t, id.ClusterID)
	e, err := id.Enrolment(first, time.Hour)
	must(err)
	next, err := first.Successor(id.ClusterID, time.Now())
	must(err)
	must(errors.Join(e.Certificates.Save(dir), pki.KeepEndpointAuthority(dir, first), next.SaveAsNext(dir)))
	endpoint, err := first.Clients()
	must(err)
	// start returns the CAs that the node would use.
	start := func() (string, error) {
		s, err := Load(cfg, id, log)
		if err != nil {
			return "", err
		}
		clients, err := ClientRenewer(cfg)
		must(err)
		must(clients.Renew(time.Now()))
		_, err = clients.Validity()
		must(err)
		forK3s, err := os.ReadFile(clients.CA())
		must(err)
		must(pki.CheckAuthorities(forK3s))
		return fmt.Sprintf("%v %s %s", s.Credentials.ID(), s.Credentials.Trusted(), clients.Authorities.Endpoint.PEM()), nil
	}
	want, err := start()
	must(err)
	trust := clientcerts.Trust{CAs: []string{string(endpoint.PEM()), string(next.PEM())}}
	must(clientcerts.In(data).SaveTrust(trust))
	intact := votertest.Files(t, data)
	for _, file := range slices.Sorted(maps.Keys(intact)) {
		repairable := strings.HasPrefix(file, "clients/") || file == "tls/member.pem"
		for seed := range votertest.DamageSeeds(18) {
			kind := votertest.DamageKinds[seed%uint64(len(votertest.DamageKinds))]
			votertest.Restore(t, data, intact)
			votertest.Damage(t, rand.New(rand.NewPCG(seed, 0)), filepath.Join(data, file), kind, nil)
			got, err := start()
			if err == nil && got != want || err != nil && (repairable || !strings.Contains(err.Error(), file) ||
				!strings.Contains(err.Error(), "shimctl node replace a")) {
				t.Errorf("%s, %s, seed %d: other CAs, or error %v", file, kind, seed, err)
			}
		}
	}
}
