package clientcerts

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"kineshim/internal/pki"
)

const lifetime = 90 * 24 * time.Hour

func newKeeper(t *testing.T) Renewer {
	t.Helper()
	members, err := pki.NewAuthority("c-1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	clients, err := members.Clients()
	if err != nil {
		t.Fatal(err)
	}
	return Renewer{
		Dir: In(t.TempDir()), Authorities: pki.ClientAuthorities{Clients: clients, Endpoint: clients},
		Hosts: []string{"127.0.0.1", "localhost"}, Lifetime: lifetime,
	}
}

func renew(t *testing.T, k Renewer, now time.Time) {
	t.Helper()
	if err := k.Renew(now); err != nil {
		t.Fatal(err)
	}
}

// contents are those of all files, by path.
func contents(t *testing.T, d Dir) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, path := range []string{d.CA(), d.Accepted(), d.Cert(), d.Key(), d.ServerCert(), d.ServerKey()} {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		all[path] = string(b)
	}
	return all
}

func TestRenewer_RenewsOnlyWhatIsDueAndKeepsKeys(t *testing.T) {
	k, now := newKeeper(t), time.Now()
	renew(t, k, now)
	first := contents(t, k.Dir)
	for _, c := range []struct {
		name    string
		after   time.Duration
		hosts   []string
		changes []string
	}{
		{"young", lifetime / 2, k.Hosts, nil},
		{"another address", lifetime / 2, []string{"127.0.0.1", "192.0.2.1"}, []string{k.ServerCert()}},
		{"a third is left", lifetime * 3 / 4, k.Hosts, []string{k.ServerCert(), k.Cert()}},
		{"the clock was ahead", -lifetime, k.Hosts, []string{k.ServerCert(), k.Cert()}},
	} {
		for path, text := range first {
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		k.Hosts = c.hosts
		renew(t, k, now.Add(c.after))
		changed := 0
		for path, text := range contents(t, k.Dir) {
			if text != first[path] {
				changed++
			}
		}
		for _, path := range c.changes {
			if contents(t, k.Dir)[path] == first[path] {
				t.Errorf("%s: %s is as before", c.name, path)
			}
		}
		if changed != len(c.changes) {
			t.Errorf("%s: %d files have changed, want %v", c.name, changed, c.changes)
		}
		if _, err := k.Validity(); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// A copy of k3s's key must be useless with a certificate from the next CA. The endpoint's CA
// doesn't change.
func TestRenewer_NewCAGivesK3sANewKey(t *testing.T) {
	k := newKeeper(t)
	renew(t, k, time.Now())
	before := contents(t, k.Dir)
	k.Authorities.Clients = newKeeper(t).Authorities.Clients
	for range 2 { // the second time, nothing is due
		renew(t, k, time.Now())
		after := contents(t, k.Dir)
		if after[k.Key()] == before[k.Key()] || after[k.Cert()] == before[k.Cert()] {
			t.Error("k3s's key or certificate is the old one")
		}
		if after[k.ServerKey()] != before[k.ServerKey()] || after[k.ServerCert()] != before[k.ServerCert()] {
			t.Error("the endpoint has another certificate")
		}
		if _, err := k.Validity(); err != nil {
			t.Error(err)
		}
		before[k.Key()], before[k.Cert()] = "", ""
	}
	whole := contents(t, k.Dir)
	if err := os.WriteFile(k.Cert(), []byte(before[k.ServerCert()]), 0o600); err != nil { // a crash between the two files
		t.Fatal(err)
	}
	renew(t, k, time.Now())
	if _, err := k.Validity(); err != nil || contents(t, k.Dir)[k.Key()] != whole[k.Key()] {
		t.Errorf("after a crash: %v", err)
	}
}

// Missing or damaged files are recreated, and match each other.
func TestRenewer_RepairsFiles(t *testing.T) {
	k := newKeeper(t)
	renew(t, k, time.Now())
	for _, path := range []string{k.CA(), k.Accepted(), k.Cert(), k.Key(), k.ServerCert(), k.ServerKey()} {
		if err := os.WriteFile(path, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		renew(t, k, time.Now())
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(contents(t, k.Dir)[k.CA()]))
		for use, pair := range map[x509.ExtKeyUsage][2]string{
			x509.ExtKeyUsageClientAuth: {k.Cert(), k.Key()}, x509.ExtKeyUsageServerAuth: {k.ServerCert(), k.ServerKey()},
		} {
			c, err := tls.LoadX509KeyPair(pair[0], pair[1])
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{use}}); err != nil {
				t.Errorf("after %s was damaged: %v", path, err)
			}
			if _, err := c.Leaf.Verify(x509.VerifyOptions{
				Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth + x509.ExtKeyUsageServerAuth - use},
			}); err == nil {
				t.Errorf("%s is good for the other side too", pair[0])
			}
		}
	}
}

// A bind mount of a file, like an open file, stays with its inode.
func TestRenewer_ReachesFilesThatAreMountedElsewhere(t *testing.T) {
	k := newKeeper(t)
	renew(t, k, time.Now())
	mounted := map[string]*os.File{}
	for _, path := range []string{k.CA(), k.Cert(), k.Key()} {
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		mounted[path] = f
	}
	ca := contents(t, k.Dir)[k.CA()]
	for name, cause := range map[string]func() error{
		"a new CA":               func() error { k.Authorities.Clients = newKeeper(t).Authorities.Clients; return nil },
		"a crash within the key": func() error { return os.Truncate(k.Key(), 50) },
		"a crash within the rest": func() error {
			return errors.Join(os.Truncate(k.Cert(), 50), os.Truncate(k.CA(), 0))
		},
	} {
		if err := cause(); err != nil {
			t.Fatal(err)
		}
		renew(t, k, time.Now())
		want := contents(t, k.Dir)
		for path, f := range mounted {
			if got, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20)); err != nil || string(got) != want[path] {
				t.Errorf("%s: the mounted %s is out of date: %v", name, path, err)
			}
		}
		if _, err := k.Validity(); err != nil || want[k.CA()] != ca {
			t.Errorf("%s: the pair is invalid (%v), or the CA file has changed", name, err)
		}
	}
}
