package pki

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const year = 365 * 24 * time.Hour

// renewAt renews the certificate by a signer whose clock says now.
func renewAt(c *Credentials, a *Authority, now time.Time) error {
	return c.Renew(func(request []byte) ([]byte, error) {
		cert, err := a.SignRequest(request, c.ID(), year, now)
		if err != nil {
			return nil, err
		}
		return cert.Raw, nil
	})
}

func TestRenew_KeepsCertificateIfClockIsBeyondAuthority(t *testing.T) {
	a := authority(t, "c1")
	c := enrol(t, a, idA, year, time.Now())
	before := c.Validity()
	err := renewAt(c, a, time.Now().Add(36*year))
	if err == nil || !strings.Contains(err.Error(), "correct the clock") || c.Validity() != before {
		t.Errorf("got %v and %v, want an error and %v", err, c.Validity(), before)
	}
}

func TestRenew_ReplacesMisdatedCertificate(t *testing.T) {
	a := authority(t, "c1")
	for name, v := range map[string]Validity{
		"beyond the authority": {time.Now().Add(36 * year), a.cert.NotAfter},
		"five years ahead":     {time.Now().Add(5 * year), time.Now().Add(6 * year)},
	} {
		t.Run(name, func(t *testing.T) {
			c := enrol(t, a, idA, year, time.Now())
			own := c.own.Load()
			template := *own.cert
			template.NotBefore, template.NotAfter = v.NotBefore, v.NotAfter
			cert := must[*x509.Certificate](t)(sign(&template, a.cert, own.key.Public(), a.key))
			stored := must[[]byte](t)(encodePair(own.key, cert))
			if err := os.WriteFile(filepath.Join(c.dir, memberFile), stored, 0o600); err != nil {
				t.Fatal(err)
			}
			c = must[*Credentials](t)(Load(c.dir, idA))
			if !c.Due(time.Now()) {
				t.Error("it is not due for renewal")
			}
			if err := renewAt(c, a, c.Now()); err != nil || c.Due(time.Now()) {
				t.Fatalf("got %v, valid %v", err, c.Validity())
			}
			peer := enrol(t, a, idW, year, time.Now())
			if ce, se := meet(t, c.Client(anybody), peer.Server(anybody)); ce != nil || se != nil {
				t.Errorf("client: %v, server: %v", ce, se)
			}
		})
	}
}

func TestNow_IgnoresClockThatIsYearsBehind(t *testing.T) {
	now := time.Now()
	a := authority(t, "c1")
	c := enrol(t, a, idA, year, now)
	synctest.Test(t, func(t *testing.T) { // its clock says 2000
		if c.Due(time.Now()) {
			t.Error("a good certificate would be replaced")
		}
		if off := c.Now().Sub(now).Abs(); off > 2*backdated {
			t.Errorf("certificates would be issued at %v", c.Now())
		}
		if CheckClock(time.Now()) == nil || CheckClock(now) != nil {
			t.Error("CheckClock doesn't tell the two clocks apart")
		}
	})
}
