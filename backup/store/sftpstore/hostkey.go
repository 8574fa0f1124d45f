package sftpstore

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"kineshim/backup/store"
)

// hostKeyAlgorithms are in OpenSSH's order of preference.
var hostKeyAlgorithms = []string{
	ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521,
	ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256,
}

// withoutKey removes the algorithms that would select the key.
func withoutKey(algorithms []string, key ssh.PublicKey) []string {
	return slices.DeleteFunc(slices.Clone(algorithms), func(a string) bool {
		return a == key.Type() || key.Type() == ssh.KeyAlgoRSA && strings.HasPrefix(a, "rsa-")
	})
}

// parseHostKey returns the fingerprints of the keys in the text. It may have fingerprints, and lines
// of authorized_keys, known_hosts or ssh-keyscan.
func parseHostKey(text string) ([]string, error) {
	var fingerprints []string
	for line := range strings.Lines(text) {
		// @revoked and @cert-authority lines don't have a key to accept.
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "#") || strings.HasPrefix(line, "@") {
			continue
		}
		for word := range strings.FieldsSeq(line) {
			// ssh's prompt ends the fingerprint with a period.
			if hash, ok := strings.CutPrefix(strings.TrimRight(word, "=."), "SHA256:"); ok {
				if b, err := base64.RawStdEncoding.DecodeString(hash); err == nil && len(b) == sha256.Size {
					fingerprints = append(fingerprints, "SHA256:"+hash)
				}
			} else if b, err := base64.StdEncoding.DecodeString(word); err == nil {
				if key, err := ssh.ParsePublicKey(b); err == nil {
					fingerprints = append(fingerprints, ssh.FingerprintSHA256(key))
				}
			}
		}
	}
	if len(fingerprints) == 0 && strings.TrimSpace(text) != "" {
		return nil, errors.New("host_key (--host-key) must be a complete fingerprint that starts with SHA256:, " +
			"or a public key such as ssh-ed25519 AAAA")
	}
	return fingerprints, nil
}

// hostKeyError reports the keys that the server has presented.
func hostKeyError(configured bool, keys []ssh.PublicKey) error {
	problem := "the server's host key isn't configured"
	if configured {
		problem = "the server's host key differs from the configured one, so this may be another machine"
	}
	var presented []string
	for _, key := range keys {
		presented = append(presented, fmt.Sprintf("%s (%s)", ssh.FingerprintSHA256(key), key.Type()))
	}
	err := fmt.Errorf("%s. It presents %s. Compare that with the output of ssh-keygen -lf /etc/ssh/ssh_host_TYPE_key.pub "+
		"on the server, and if it matches, set host_key (--host-key) to it", problem, strings.Join(presented, ", "))
	return store.Permanent(err)
}
