package controlplane

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// credentials are the files with which the control plane's programs and clients authenticate one
// another.
type credentials struct {
	cert, key, tokens, kubeconfig string
	token                         string
}

// newCredentials writes a self-signed certificate for loopback, whose key also signs the tokens of
// service accounts, and one token for all clients.
func newCredentials(t *testing.T, dir, url string) credentials {
	t.Helper()
	in := func(name string) string { return filepath.Join(dir, name) }
	c := credentials{cert: in("api.crt"), key: in("api.key"), tokens: in("tokens.csv"), kubeconfig: in("kubeconfig")}
	c.token = rand.Text()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "e2e"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	private, err := x509.MarshalECPrivateKey(key)
	must(t, err)
	config := fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: e2e
clusters: [{name: e2e, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: e2e, user: {token: %q}}]
contexts: [{name: e2e, context: {cluster: e2e, user: e2e}}]
`, url, c.cert, c.token)
	for path, content := range map[string][]byte{
		c.cert:       pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		c.key:        pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: private}),
		c.tokens:     []byte(c.token + ",e2e,e2e,system:masters\n"),
		c.kubeconfig: []byte(config),
	} {
		must(t, os.WriteFile(path, content, 0o600))
	}
	return c
}
