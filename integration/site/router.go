package site

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	_ "embed"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"kineshim/integration/lab/testnet"
	"kineshim/internal/fsutil"
)

// The router forwards nothing. It serves these web sites, which are all that hosts can reach.
const (
	debianMirror = "deb.debian.org"
	k3sInstaller = "get.k3s.io"
	repository   = "packages.example.com"
)

// RepositoryURL is where hosts find the result of make repository.
const RepositoryURL = "https://" + repository + "/kineshim"

var webSites = []string{debianMirror, k3sInstaller, repository}

//go:embed get-k3s.sh
var installerScript []byte

func (s *Site) startRouter() {
	s.t.Helper()
	// A bridge without a hardware address of its own changes it when a host boots.
	_, err := s.Laptop("ip link set br0 address 02:00:00:00:01:01; ip link set lo up; " +
		"ip address add " + router + "/24 dev br0")
	s.must(err)
	certificate, err := selfSigned(webSites)
	s.must(err)
	s.ca = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Certificate[0]})

	mux := http.NewServeMux()
	mux.HandleFunc("GET "+k3sInstaller+"/", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(installerScript) // the client reports a failure
	})
	mux.Handle("GET "+repository+"/kineshim/",
		http.StripPrefix("/kineshim", http.FileServer(http.Dir(filepath.Join(s.build, "dist/repository")))))
	mux.Handle("GET "+debianMirror+"/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: debianMirror}))
	mux.HandleFunc("GET "+debianMirror+"/debian/pool/", s.serveDebianPackage)

	var plain, secure net.Listener
	s.must(s.Net.In(testnet.Switch, func() (err error) {
		if plain, err = net.Listen("tcp", router+":80"); err == nil {
			secure, err = tls.Listen("tcp", router+":443", &tls.Config{Certificates: []tls.Certificate{certificate}})
		}
		return err
	}))
	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	s.t.Cleanup(func() { s.must(server.Close()) })
	go server.Serve(plain) // both return at Close
	go server.Serve(secure)
}

// serveDebianPackage downloads each package only once, for all hosts and runs.
func (s *Site) serveDebianPackage(w http.ResponseWriter, r *http.Request) {
	path := filepath.Join(s.files, "packages", filepath.Base(r.URL.Path))
	if _, err := os.Stat(path); err != nil {
		if err := download("http://"+debianMirror+r.URL.EscapedPath(), path); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
	}
	http.ServeFile(w, r, path)
}

func download(from, to string) error {
	response, err := (&http.Client{Timeout: awaitTimeout}).Get(from)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", from, response.Status)
	}
	content, err := io.ReadAll(response.Body)
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(to), 0o755)); err != nil {
		return err
	}
	return fsutil.Replace(to, content, 0o644, -1, -1, false)
}

func selfSigned(names []string) (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "site lab"}, DNSNames: names, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 0, 1),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}
