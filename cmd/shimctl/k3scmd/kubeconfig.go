package k3scmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/fsutil"
	"kineshim/k3s/k3ssetup"
)

func newKubeconfig(a *command.App) *cobra.Command {
	var configPath string
	cmd := &cobra.Command{
		Use:   "kubeconfig",
		Short: "print a kubeconfig for the virtual address",
		Long: `kubeconfig prints k3s's admin kubeconfig with the virtual address as its server, so that kubectl on
another machine keeps working when either server fails. Anyone who has it has full access to
Kubernetes. Its certificate expires after at most a year: then print a new one.`,
		Example: `  (umask 077; sudo shimctl k3s kubeconfig >kubeconfig)`,
		Args:    command.NoArgs,
		RunE:    command.Run(func(context.Context, []string) error { return printKubeconfig(a, configPath) }),
	}
	addConfigFlag(cmd, &configPath)
	return cmd
}

func printKubeconfig(a *command.App, configPath string) error {
	h, err := k3shost.Load(a, configPath)
	if err != nil {
		return err
	}
	path := filepath.Join(h.K3s.Root, h.K3s.Kubeconfig)
	original, err := fsutil.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s doesn't exist: k3s writes it when it starts. See systemctl status k3s", path)
	}
	if err != nil {
		return err
	}
	kubeconfig, err := k3ssetup.Kubeconfig(original, kubernetesURL(a, h))
	if err != nil {
		return fmt.Errorf("%s is not a kubeconfig: %w", path, err)
	}
	_, err = a.Stdout.Write(kubeconfig)
	return err
}

// kubernetesURL returns the address for kubectl and agents, and warns if it depends on this server.
func kubernetesURL(a *command.App, h k3shost.Host) string {
	url, highlyAvailable := k3ssetup.APIURL(h.Config, h.K3s)
	if !highlyAvailable {
		fmt.Fprintf(a.Stderr, "shimctl: the cluster has no virtual address, so %s works only while %s is up\n",
			url, h.Config.Name)
	}
	return url
}
