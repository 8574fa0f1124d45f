package doctor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/process/service"
)

const (
	k0sCheck  = "k0s's datastore"
	k0sConfig = "/etc/k0s/k0s.yaml"
	k0sUser   = "kube-apiserver"
)

// checkK0s checks that k0s's API server can read its certificate, if its configuration names it.
func (n *node) checkK0s(ctx context.Context, root string, users Users) []Finding {
	dir := clientcerts.In(n.cfg.DataDir)
	text, readErr := os.ReadFile(filepath.Join(root, k0sConfig))
	u, userErr := users.ByName(k0sUser)
	if readErr != nil || userErr != nil || !bytes.Contains(text, []byte(dir.Key())) || os.Geteuid() != 0 {
		return nil // there is no such k0s, or only root could check it
	}
	f := findings{check: k0sCheck}
	// Only the kernel evaluates ACLs. Like k0s, this sets the user, and leaves the group at 0.
	read := exec.CommandContext(ctx, "cat", "--", dir.CA(), dir.Cert(), dir.Key())
	read.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(u.UID)}}
	var refused *exec.ExitError
	switch err := read.Run(); {
	case errors.As(err, &refused):
		f.fail(fmt.Sprintf("cd %s\nsetfacl -m u:%[2]s:x . clients\n"+
			"setfacl -m u:%[2]s:r clients/ca.crt clients/k3s.crt clients/k3s.key", service.ShellQuote(n.cfg.DataDir), k0sUser),
			"k0s's API server runs as %s, who can't read the certificate in %s", k0sUser, dir)
	case err != nil:
		f.warn("see docs/set-up/k3s.md", "can't check whether %s can read the certificate in %s: %v", k0sUser, dir, err)
	default:
		f.ok("k0s's API server can read its certificate")
	}
	return f.all
}

// hasACL reports whether a file has an access control list. Its mode then shows that list's mask in
// place of the group's permissions.
func hasACL(path string) bool {
	_, err := syscall.Getxattr(path, "system.posix_acl_access", nil)
	return err == nil
}
