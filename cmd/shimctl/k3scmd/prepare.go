package k3scmd

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
)

func newPrepare(a *command.App) *cobra.Command {
	var configPath string
	cmd := &cobra.Command{
		Use:   "prepare",
		Short: "copy the other server's k3s options, before k3s is installed",
		Long: `prepare writes the options that all servers must share to a file in k3s's config.yaml.d, and removes
an outdated address from this server's Node. The output of install-command runs it for you.`,
		Example: `  sudo shimctl k3s prepare    before you install k3s in another way`,
		Args:    command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			h, c, err := readRegisteredK3s(ctx, a, configPath)
			if err != nil {
				return err
			}
			if err := inheritOptions(a, h, c); err != nil {
				return err
			}
			if err := k3ssetup.FitRelease(h.Config, h.K3s.Root, c.ServerVersion()); err != nil {
				return err
			}
			return clearStaleAddress(ctx, a, h)
		}),
	}
	addConfigFlag(cmd, &configPath)
	return cmd
}

func inheritOptions(a *command.App, h k3shost.Host, c *k3sdata.Cluster) error {
	options, err := planServerInstall(h, c)
	if options == nil { // if no other server is known, the options from earlier stay
		return err
	}
	if err := k3ssetup.Inherit(h.Config, h.K3s, options, warner(a)); err != nil {
		return err
	}

	lastFile := ""
	for _, name := range slices.Sorted(maps.Keys(options)) { // the variables, in capitals, come first
		file := h.K3s.InheritedFile()
		if k3sconfig.IsSharedVariable(name) {
			file = k3sconfig.VariablesFile
		}
		if file != lastFile {
			fmt.Fprintf(a.Stdout, "The cluster's options are in %s:\n", file)
			lastFile = file
		}
		fmt.Fprintf(a.Stdout, "  %s: %s\n", name, options[name])
	}
	if port, inherited := options[k3sconfig.VXLANPortVariable]; inherited { // join didn't know it yet
		fmt.Fprintf(a.Stdout, "If this server has a firewall, open UDP port %s for the other nodes.\n", port)
	}
	return warnOfStoragePath(a, h.K3s.Root, c)
}

// warner returns a function that prints a warning.
func warner(a *command.App) func(string) {
	return func(text string) { fmt.Fprintln(a.Stderr, "shimctl: warning:", text) }
}

// warnOfStoragePath reads k3s's configuration again, to include what it has just inherited.
func warnOfStoragePath(a *command.App, root string, c *k3sdata.Cluster) error {
	k, err := k3sconfig.Inspect(root)
	if err != nil {
		return fmt.Errorf("read k3s's configuration: %w", err)
	}

	difference, err := c.CompareStoragePath(k)
	if difference != "" {
		fmt.Fprintf(a.Stderr, "shimctl: warning: %s\n%s\n", difference, render.Indent(k3sdata.StoragePathRemedy))
	}
	return err
}

func clearStaleAddress(ctx context.Context, a *command.App, h k3shost.Host) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	old, err := k3sdata.ClearStaleAddress(ctx, etcdserverpb.NewKVClient(n.Conn), h.K3s)
	if old != "" {
		fmt.Fprintf(a.Stdout, "Removed the old address %s from this server's Node.\n", old)
	}
	return err
}
