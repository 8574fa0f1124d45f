package backupservers

import (
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/pem"
	"fmt"
	"net/url"
	"os"
	"os/user"
	"testing"

	"golang.org/x/crypto/ssh"

	"kineshim/backup/store/storetest"
	"kineshim/internal/config"
)

// StartOpenSSH starts the sshd in KINESHIM_SSHD, and returns an empty destination. The server offers
// only SFTP, to the current user. HostKey is the fingerprint of its second key, which is an RSA key.
// CredentialsFile gives access to that user's files, so it has mode 0600: chown it for a node.
func StartOpenSSH(t testing.TB) config.Backup {
	s := newServer(t, "KINESHIM_SSHD")
	me, err := user.Current()
	storetest.Check(t, err)
	// As root, sshd requires this directory, which its service would create.
	if os.Geteuid() == 0 {
		storetest.Check(t, os.MkdirAll("/run/sshd", 0o755))
	}
	_, userKey, err := ed25519.GenerateKey(nil)
	storetest.Check(t, err)
	_, firstKey, err := ed25519.GenerateKey(nil)
	storetest.Check(t, err)
	secondKey, err := rsa.GenerateKey(nil, 2048)
	storetest.Check(t, err)
	userFile, userPublic := s.writeKey("credentials", userKey, 0o600)
	firstFile, _ := s.writeKey("host_ed25519", firstKey, 0o600)
	secondFile, secondPublic := s.writeKey("host_rsa", secondKey, 0o600)
	authorized := s.write("authorized_keys", string(ssh.MarshalAuthorizedKey(userPublic)), 0o600)

	port := s.port()
	s.start(port, "-D", "-e", "-f", s.write("sshd_config", fmt.Sprintf(`ListenAddress 127.0.0.1:%s
HostKey %s
HostKey %s
AuthorizedKeysFile %s
AuthenticationMethods publickey
StrictModes no
PidFile none
DisableForwarding yes
Subsystem sftp internal-sftp
ForceCommand internal-sftp
`, port, firstFile, secondFile, authorized), 0o600))
	to := url.URL{Scheme: config.SchemeSFTP, User: url.User(me.Username), Host: "127.0.0.1:" + port}
	to.Path = s.mkdir("data") + "/cluster"
	return config.Backup{To: to.String(), CredentialsFile: userFile, HostKey: ssh.FingerprintSHA256(secondPublic)}
}

func (s server) writeKey(name string, key any, mode os.FileMode) (string, ssh.PublicKey) {
	block, err := ssh.MarshalPrivateKey(key, "")
	storetest.Check(s.t, err)
	signer, err := ssh.NewSignerFromKey(key)
	storetest.Check(s.t, err)
	return s.write(name, string(pem.EncodeToMemory(block)), mode), signer.PublicKey()
}
