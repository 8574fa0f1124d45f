package k3sdata

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"slices"

	"golang.org/x/crypto/scrypt"
)

const (
	// servingSecret has the certificate of port 6443, for all servers.
	servingSecret = "k3s-serving"
	// staticAnnotation marks a servingSecret that the operator has supplied.
	staticAnnotation = "listener.cattle.io/static"
	// nodePasswordSuffix follows a node's name, in the name of the Secret with its password's hash.
	nodePasswordSuffix = ".node-password.k3s"
	nodePasswordFile   = "/etc/rancher/node/password"
)

// verdict says whether a Secret fits this server. An encrypted one can't be checked.
type verdict int

const (
	unknown verdict = iota
	fits
	stale
)

// checkServingSecret checks that the certificate is from one of the CAs.
func checkServingSecret(value, authorities []byte) verdict {
	if object(value).first(objectMetadata).entries(metaAnnotations)[staticAnnotation] != nil {
		return fits
	}
	chain := certificates([]byte(dataOf(value, "tls.crt")))
	known := certificates(authorities)
	switch {
	case len(chain) == 0 || len(known) == 0:
		return unknown
	case slices.ContainsFunc(known, func(ca *x509.Certificate) bool { return chain[0].CheckSignatureFrom(ca) == nil }):
		return fits
	}
	return stale
}

func certificates(text []byte) (all []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, c)
		}
	}
	return all
}

// Limits for the parameters of a stored hash. k3s uses 15, 8 and 1, which take 32 MB.
const maxScryptLogN, maxScryptR, maxScryptP = 16, 16, 4

// checkNodePassword compares a password with the Secret's $VERSION:SALT:LOGN:R:P:HASH.
func checkNodePassword(value, password []byte) verdict {
	if password = bytes.TrimSpace(password); len(password) == 0 {
		return stale // k3s will generate a new one
	}
	var salt []byte
	var logN, r, p uint8
	var encoded string
	_, err := fmt.Sscanf(dataOf(value, "hash"), "$1:%x:%d:%d:%d:%s", &salt, &logN, &r, &p, &encoded)
	if err != nil || logN > maxScryptLogN || r == 0 || r > maxScryptR || p == 0 || p > maxScryptP {
		return unknown
	}
	want, err := base64.RawStdEncoding.DecodeString(encoded)
	if err != nil {
		return unknown
	}
	switch got, err := scrypt.Key(password, salt, 1<<logN, int(r), int(p), len(want)); {
	case err != nil:
		return unknown
	case bytes.Equal(got, want):
		return fits
	}
	return stale
}
