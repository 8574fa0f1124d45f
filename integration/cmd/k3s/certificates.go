package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"
)

// pair is a certificate and its key, in PEM.
type pair struct {
	Cert []byte `json:"tls.crt"`
	Key  []byte `json:"tls.key"`
}

func (s *server) save(name string, p pair) error {
	return errors.Join(writeFile(s.path("tls/"+name+".crt"), p.Cert), writeFile(s.path("tls/"+name+".key"), p.Key))
}

// sign creates a key, and a certificate for it from a CA in tls/; a self-signed one if ca is "".
func (s *server) sign(ca string, template x509.Certificate) (p pair, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return p, err
	}
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	signer := tls.Certificate{Leaf: &template, PrivateKey: key}
	if ca != "" {
		if signer, err = tls.LoadX509KeyPair(s.path("tls/"+ca+".crt"), s.path("tls/"+ca+".key")); err != nil {
			return p, err
		}
	}
	cert, err := x509.CreateCertificate(rand.Reader, &template, signer.Leaf, key.Public(), signer.PrivateKey)
	if err != nil {
		return p, err
	}
	der, err := x509.MarshalECPrivateKey(key)
	return pair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}),
	}, err
}

// leaf describes a certificate for clients and servers.
func leaf(name string, groups []string, hosts ...string) x509.Certificate {
	c := x509.Certificate{
		Subject: pkix.Name{CommonName: name, Organization: groups}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, host)
		}
	}
	return c
}

func (s *server) issue(file, ca string, template x509.Certificate) (pair, error) {
	p, err := s.sign(ca, template)
	if err != nil {
		return p, err
	}
	return p, s.save(file, p)
}

// createCAs creates those that are missing.
func (s *server) createCAs(names ...string) error {
	for _, name := range names {
		if exists(s.path("tls/" + name + ".crt")) {
			continue
		}
		if _, err := s.issue(name, "", x509.Certificate{
			Subject: pkix.Name{CommonName: fmt.Sprintf("k3s-%s@%d", name, time.Now().Unix())},
			IsCA:    true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
		}); err != nil {
			return err
		}
	}
	return nil
}

func (s *server) issueEtcdCertificates() error {
	if err := s.createCAs("etcd/server-ca"); err != nil {
		return err
	}
	_, serverErr := s.issue("etcd/server-client", "etcd/server-ca", leaf("etcd-server", nil, "127.0.0.1", s.address))
	_, clientErr := s.issue("etcd/client", "etcd/server-ca", leaf("etcd-client", nil))
	return errors.Join(serverErr, clientErr)
}

// createSharedFiles creates those of sharedFiles that are missing.
func (s *server) createSharedFiles(token string) error {
	if err := s.createCAs("server-ca", "client-ca", "request-header-ca", "etcd/server-ca", "etcd/peer-ca"); err != nil {
		return err
	}
	service, err := s.sign("", leaf("service accounts", nil))
	files := map[string][]byte{"tls/service.key": service.Key, "cred/ipsec.psk": []byte(rand.Text())}
	if s.encrypts() {
		key := (rand.Text() + rand.Text())[:32]
		files[encryptionFile] = fmt.Appendf(nil, encryptionFormat, base64.StdEncoding.EncodeToString([]byte(key)))
	}
	for name, content := range files {
		if err == nil && !exists(s.path(name)) {
			err = writeFile(s.path(name), content)
		}
	}
	return errors.Join(err, s.writePasswords(token))
}

const encryptionFile = "cred/encryption-config.json"

const encryptionFormat = `{"kind":"EncryptionConfiguration","apiVersion":"apiserver.config.k8s.io/v1",
"resources":[{"resources":["secrets"],
"providers":[{"aescbc":{"keys":[{"name":"aescbckey","secret":%q}]}},{"identity":{}}]}]}`

func (s *server) encrypts() bool { return s.config.last("secrets-encryption") == "true" }

// issueServingCertificate reuses the one in dynamic-cert.json while it covers all names. Like k3s,
// it doesn't check which CA has signed it.
func (s *server) issueServingCertificate() error {
	hosts := append([]string{
		"127.0.0.1", "::1", "10.43.0.1", "localhost", "kubernetes", "kubernetes.default.svc", s.name, s.address,
	}, s.config.list("tls-san")...)
	var secret struct {
		Data pair `json:"data"`
	}
	cache := s.path("tls/dynamic-cert.json")
	if text, err := os.ReadFile(cache); err == nil && json.Unmarshal(text, &secret) == nil {
		c, err := tls.X509KeyPair(secret.Data.Cert, secret.Data.Key)
		if err == nil && !slices.ContainsFunc(hosts, func(h string) bool { return c.Leaf.VerifyHostname(h) != nil }) {
			return s.save("serving-kube-apiserver", secret.Data)
		}
	}
	var err error
	if secret.Data, err = s.issue("serving-kube-apiserver", "server-ca", leaf("k3s", nil, hosts...)); err != nil {
		return err
	}
	text, err := json.Marshal(secret)
	return errors.Join(err, writeFile(cache, text))
}

const kubeconfigFormat = `apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: %s
    server: https://127.0.0.1:%s
  name: default
contexts:
- context:
    cluster: default
    user: default
  name: default
current-context: default
kind: Config
users:
- name: default
  user:
    client-certificate-data: %s
    client-key-data: %s
`

// kubeconfig is the path of a part's credentials.
func (s *server) kubeconfig(part string) string { return s.path("cred/" + part + ".kubeconfig") }

// issueCredentials writes the certificates and kubeconfig files of all parts.
func (s *server) issueCredentials() error {
	ca, err := os.ReadFile(s.path("tls/server-ca.crt"))
	if err != nil {
		return err
	}
	for part, template := range map[string]x509.Certificate{
		"admin":      leaf("system:admin", []string{"system:masters"}),
		"controller": leaf("system:kube-controller-manager", nil),
		"scheduler":  leaf("system:kube-scheduler", nil),
		"kube-proxy": leaf("system:kube-proxy", nil),
		"kubelet":    leaf("system:node:"+s.name, []string{"system:nodes"}),
	} {
		p, err := s.issue("client-"+part, "client-ca", template)
		if err != nil {
			return err
		}
		encode := base64.StdEncoding.EncodeToString
		text := fmt.Appendf(nil, kubeconfigFormat, encode(ca), s.config.port(), encode(p.Cert), encode(p.Key))
		if part == "admin" {
			err = s.publishKubeconfig(text)
		} else {
			err = writeFile(s.kubeconfig(part), text)
		}
		if err != nil {
			return err
		}
	}
	return s.issueServingCertificate()
}
