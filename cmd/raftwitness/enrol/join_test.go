package enrol

import (
	"net"
	"testing"

	"kineshim/internal/config"
	"kineshim/raftwitness/join"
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
