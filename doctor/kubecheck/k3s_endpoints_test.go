package kubecheck

import (
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

func TestK3sEndpoints_WarnsAboutASingleOne(t *testing.T) {
	const one = "datastore-certfile: /d/clients/k3s.crt\ndatastore-endpoint: https://127.0.0.1:2379"
	vips := []config.VIP{{Address: "192.0.2.50"}}
	for name, c := range map[string]struct {
		k3s  string
		vips []config.VIP
		port int
		want []string
	}{
		"no k3s":      {},
		"two":         {k3s: one + ",https://192.0.2.50:2379", want: []string{"ok k3s has a second"}},
		"no VIP":      {k3s: one, want: []string{"warn only one datastore endpoint // add a virtual address"}},
		"no vip_etcd": {k3s: one, vips: vips, want: []string{"warn only one datastore endpoint // set vip_etcd.port"}},
		"not updated": {k3s: one, vips: vips, port: 2379,
			want: []string{"warn only one datastore endpoint // shimctl k3s configure"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			s.Config.VIPs, s.Config.VIPEtcd.Port = c.vips, c.port
			k3stest.WriteFiles(t, s.Root, map[string]string{k3sconfig.DefaultFile: c.k3s})
			doctortest.Expect(t, s.CheckK3sEndpoints(), c.want...)
		})
	}
}
