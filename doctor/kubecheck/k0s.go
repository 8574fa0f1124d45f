package kubecheck

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"kineshim/doctor/access"
	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/process/service"
)

const (
	k0sConfig = "/etc/k0s/k0s.yaml"
	k0sUser   = "kube-apiserver"
)

// CheckK0s checks that k0s's API server can read its certificate, if its configuration names it.
func (s Server) CheckK0s(ctx context.Context, users access.Users) health.Report {
	dir := clientcerts.In(s.Config.DataDir)
	text, readErr := os.ReadFile(filepath.Join(s.Root, k0sConfig))
	u, userErr := users.ByName(k0sUser)
	if readErr != nil || userErr != nil || !bytes.Contains(text, []byte(dir.Key())) || os.Geteuid() != 0 {
		return nil // there is no such k0s, or only root could check it
	}
	f := finding.Group{Check: K0sCheck}
	// Only the kernel evaluates ACLs. Like k0s, this sets the user, and leaves the group at 0.
	read := exec.CommandContext(ctx, "cat", "--", dir.CA(), dir.Cert(), dir.Key())
	read.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(u.UID)}}
	var refused *exec.ExitError
	switch err := read.Run(); {
	case errors.As(err, &refused):
		f.Fail(healthcode.PermissionsWrong, fmt.Sprintf("cd %s\nsetfacl -m u:%[2]s:x . clients\n"+
			"setfacl -m u:%[2]s:r clients/ca.crt clients/k3s.crt clients/k3s.key",
			service.ShellQuote(s.Config.DataDir), k0sUser),
			"k0s's API server runs as %s, who can't read the certificate in %s", k0sUser, dir)
	case err != nil:
		f.Unsure("see docs/set-up/k3s.md", "can't check whether %s can read the certificate in %s: %v", k0sUser, dir, err)
	default:
		f.OK("k0s's API server can read its certificate")
	}
	return f.All
}
