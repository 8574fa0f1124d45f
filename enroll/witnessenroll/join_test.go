package witnessenroll

import (
	"net"
	"path/filepath"
	"testing"

	"kineshim/internal/config"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/votertest"
)

func TestSetAddresses_ContainerMayPublishAnotherPort(t *testing.T) {
	for advertise, want := range map[string]string{
		"192.168.1.12": "192.168.1.12:2384", "192.168.1.12:12384": "192.168.1.12:12384",
		"fd00::12": "[fd00::12]:2384", "[fd00::12]:12384": "[fd00::12]:12384",
		"192.168.1.12:0": "", "192.168.1.12:http": "", "192.168.1.12:70000": "",
	} {
		var q join.Request
		o := Options{Advertise: advertise, portForwarded: true}
		err := o.setAddresses(witnessSetup{cfg: config.Witness{Listen: ":2384"}}, &q, net.IPv6loopback)
		if q.Raft != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v; want %q", advertise, q.Raft, err, want)
		}
	}
}

func TestSetupFor_AcceptsTheNameOfTheExistingIdentity(t *testing.T) {
	s := witnessSetup{cfg: config.Witness{Name: "hq", DataDir: t.TempDir()}}
	id := votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:0", "b": "127.0.0.1:0", "w": "127.0.0.1:0"})["w"]
	token := join.Token{Cluster: id.ClusterID, Replaces: "w"}
	if _, err := (Options{}).setupFor(token, s); err == nil {
		t.Error("accepted another name without an identity")
	}

	if err := id.Save(filepath.Join(s.cfg.DataDir, id.ClusterID)); err != nil {
		t.Fatal(err)
	}
	if got, err := (Options{}).setupFor(token, s); err != nil || got.cfg.Name != "w" {
		t.Errorf("name %q, %v; want w", got.cfg.Name, err)
	}
}
