package doctor

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
	"kineshim/testkit/k3stest"
)

func certificateWith(t *testing.T, daysLeft, lifetimeDays int) string {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	c := &x509.Certificate{NotBefore: noon.AddDate(0, 0, daysLeft-lifetimeDays), NotAfter: noon.AddDate(0, 0, daysLeft)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func TestCheckExpiry(t *testing.T) {
	const tls = k3stest.ServerDir + "tls/"
	year := func(daysLeft int) string { return certificateWith(t, daysLeft, 365) }
	for name, c := range map[string]struct{ file, content, want string }{
		"too early for a restart": {tls + "client-scheduler.crt", year(91), "ok is valid until"},
		"a leaf":                  {tls + "client-scheduler.crt", year(59), "warn client-scheduler.crt // restart --k3s"},
		"the kubelet's":           {tls + "../../agent/client-kubelet.crt", year(-1), "FAIL expired // restart k3s"},
		"a CA":                    {tls + "server-ca.crt", year(170), "warn server-ca.crt // rotate-ca"},
		"a rotated CA":            {tls + "server-ca.crt", year(300) + year(-1), "ok is valid until"},
		"left by embedded etcd":   {tls + "etcd/client.crt", year(-1), ""},
		"a damaged one":           {tls + "client-admin.crt", "", "warn has no certificate"},
		"the balancer's":          {"readyz.crt", year(30), "warn readyz.crt // address.md"},
		"before ACME renews it":   {"page.crt", certificateWith(t, 30, 90), ""},
		"when ACME has failed":    {"page.crt", certificateWith(t, 10, 90), "warn page.crt // replace that file"},
	} {
		t.Run(name, func(t *testing.T) {
			n, root := newNode(t), t.TempDir()
			n.cfg.APIServer.CertFile = filepath.Join(root, "readyz.crt")
			n.cfg.Page.CertFile = filepath.Join(root, "page.crt")
			k3stest.WriteFiles(t, root, map[string]string{
				c.file:                  c.content + "\n",
				k3sconfig.DefaultDropIn: "datastore-endpoint: " + strings.Join(k3ssetup.Endpoints(n.cfg), ","),
			})
			if found := n.checkExpiry(root); c.want == "" {
				doctortest.Expect(t, found)
			} else {
				doctortest.Expect(t, found, c.want)
			}
		})
	}
}

func TestFindRenewals_LeavesToTheWindowOnlyWhatItCures(t *testing.T) {
	for name, c := range map[string]struct {
		leafDays, caDays int
		want             Renewals
	}{
		"nothing is due":                   {300, 300, Renewals{}},
		"a leaf":                           {59, 300, Renewals{RestartK3s: true}},
		"a leaf expires before the window": {3, 300, Renewals{RestartK3s: true, NeedOperator: true}},
		"a CA":                             {300, 100, Renewals{NeedOperator: true}},
		"both":                             {59, 100, Renewals{RestartK3s: true, NeedOperator: true}},
	} {
		n, root := newNode(t), t.TempDir()
		k3stest.WriteFiles(t, root, map[string]string{
			k3stest.ServerDir + "tls/client-admin.crt": certificateWith(t, c.leafDays, 365),
			k3stest.ServerDir + "tls/server-ca.crt":    certificateWith(t, c.caDays, 3650),

			k3sconfig.DefaultDropIn: "datastore-endpoint: " + strings.Join(k3ssetup.Endpoints(n.cfg), ","),
		})

		if got, err := FindRenewals(n.cfg, root, noon, noon.AddDate(0, 0, 7)); got != c.want || err != nil {
			t.Errorf("%s: %+v, %v; want %+v", name, got, err, c.want)
		}
	}
}
