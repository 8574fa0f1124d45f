package sftpstore

import (
	"errors"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"kineshim/internal/cli/textinput"
)

// parseCredentials reads a private key or a password. Errors quote nothing from the file.
func parseCredentials(file []byte) ([]ssh.AuthMethod, error) {
	text := strings.Trim(strings.ReplaceAll(string(textinput.Lenient(file)), "\r\n", "\n"), "\n")
	if strings.Contains(text, "PRIVATE KEY-----") {
		signer, err := ssh.ParsePrivateKey([]byte(strings.TrimSpace(text)))
		if errors.As(err, new(*ssh.PassphraseMissingError)) {
			return nil, errors.New("the private key in the credentials file has a passphrase: " +
				"remove it with ssh-keygen -p -f FILE, or create a key without one")
		}
		if err != nil {
			return nil, errors.New("the private key in the credentials file is damaged or of an unsupported type: " +
				"create one with ssh-keygen -t ed25519")
		}
		return []ssh.AuthMethod{ssh.PublicKeys(signer)}, nil
	}
	if _, _, _, _, err := ssh.ParseAuthorizedKey([]byte(text)); err == nil {
		return nil, errors.New("the credentials file has a public key: use the private key, the file without .pub")
	}
	if text == "" || strings.Contains(text, "\n") {
		return nil, errors.New("the credentials file must have a private key in OpenSSH's or PEM format, " +
			"or a password on one line")
	}
	// Servers that use PAM often accept passwords only as an answer to a prompt.
	answer := func(_, _ string, questions []string, _ []bool) ([]string, error) {
		return slices.Repeat([]string{text}, len(questions)), nil
	}
	return []ssh.AuthMethod{ssh.Password(text), ssh.KeyboardInteractive(answer)}, nil
}
