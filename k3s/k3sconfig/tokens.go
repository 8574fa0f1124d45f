package k3sconfig

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Tokens are the secrets with which machines join a k3s cluster. They must be the same on all
// servers.
type Tokens struct {
	// Server also encrypts k3s's keys in the datastore.
	Server string `json:"token"`
	// Agent is "" if agents use the server token.
	Agent string `json:"agentToken,omitempty"`
}

// maxTokenBytes is far more than any generated token has.
const maxTokenBytes = 4096

// securePrefix starts a token in k3s's secure format, K10<CA hash>::<user>:<password>.
var securePrefix = regexp.MustCompile(`^K10[0-9a-f]*::[^:]*:`)

// Short reduces both tokens to their passwords, which is k3s's short format. Unlike the secure
// format, that also works before the cluster's CA exists.
func (t Tokens) Short() Tokens {
	for _, token := range []*string{&t.Server, &t.Agent} {
		*token = securePrefix.ReplaceAllString(strings.TrimSpace(*token), "")
	}
	if t.Agent == t.Server {
		t.Agent = ""
	}
	return t
}

// Check returns an error if the tokens can't be what an operator meant. It doesn't quote them.
func (t Tokens) Check() error {
	if t.Server == "" {
		return errors.New("the server token is empty")
	}
	for _, token := range []string{t.Server, t.Agent} {
		switch {
		case len(token) > maxTokenBytes:
			return fmt.Errorf("a token is %d bytes; the limit is %d", len(token), maxTokenBytes)
		case !utf8.ValidString(token) || strings.ContainsFunc(token, unicode.IsControl):
			return errors.New("a token must be a single line of text")
		}
	}
	return nil
}

// ReadToken reads a file that has one token, in either format.
func ReadToken(path string) (string, error) {
	text, err := readFile(path)
	if err != nil {
		return "", err
	}
	t := Tokens{Server: text}.Short()
	if t.Server == "" {
		return "", fmt.Errorf("%s is missing or empty", path)
	}
	if err := t.Check(); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return t.Server, nil
}

// SecureAgentToken returns the token for agents as k3s has stored it. That includes the hash of the
// cluster's CA, with which an agent verifies the server. It is "" if k3s hasn't started here.
func (k Server) SecureAgentToken() (string, error) {
	text, err := readFile(filepath.Join(k.ServerDir, "agent-token"))
	if text == "" && err == nil {
		if k.Stored.Agent != "" { // old versions of k3s don't write the file
			return k.Stored.Agent, nil
		}
		text, err = readFile(filepath.Join(k.ServerDir, "token"))
	}
	return strings.TrimSpace(text), err
}
