package k3scmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kineshim/backup/recovery"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/config"
	"kineshim/internal/process/service"
	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
)

func newInstallCommand(a *command.App) *cobra.Command {
	var configPath, version string
	var agent, keepBalancer bool
	cmd := &cobra.Command{
		Use:   "install-command",
		Short: "print the command that installs or upgrades k3s",
		Long: `install-command prints the command that runs k3s's installer on this server, pinned to the newest
version among the cluster's servers, with the options that all servers must share. For the first
server, it installs k3s's stable release. It prints no command if k3s would fail to start, would
start without the cluster's data, or has options that conflict with the other server's.

With --agent, it prints the command for an additional worker machine, which contains the agent token.
With a virtual address, it disables the agent's own load balancer, so that the agent follows a failover
within seconds. The agent then depends on that address.

With --version, the command upgrades k3s once the cluster is healthy. Run it on one server after the
other, and then upgrade the agents. It refuses a downgrade, an unknown current version, a release
that is more than one minor version above the oldest server's, and a rolling restart in progress.`,
		Example: `  sudo sh -c 'shimctl k3s install-command | sh'
  sudo sh -c 'shimctl k3s install-command --version v1.35.1+k3s1 | sh'
  sudo shimctl k3s install-command --agent    run the result on the agent, as root`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("version") && !k3sdata.IsRelease(version) {
				return fmt.Errorf("--version %q must be the full name of a k3s release, such as v1.35.1+k3s1", version)
			}
			if keepBalancer && !agent {
				return errors.New("--keep-load-balancer needs --agent")
			}
			return command.NoArgs(cmd, args)
		},
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			h, c, err := readRegisteredK3s(ctx, a, configPath)
			if err != nil {
				return err
			}

			if version != "" {
				if err := requireNoRollingRestart(ctx, a); err != nil {
					return err
				}
			}

			switch {
			case agent && c.Unreadable != nil:
				return withExitCode(k3ssetup.UnknownVersion(c))
			case version != "" && agent:
				return printAgentUpgrade(a, h, c, version, keepBalancer)
			case version != "":
				return printServerUpgrade(a, h, c, configPath, version)
			case agent:
				return printAgentInstall(a, h, c.ServerVersion(), keepBalancer)
			}
			return printServerInstall(ctx, a, h, c, configPath)
		}),
	}
	addConfigFlag(cmd, &configPath)
	cmd.Flags().BoolVar(&agent, "agent", false, "print the command for an agent")
	cmd.Flags().BoolVar(&keepBalancer, "keep-load-balancer", false,
		"let the agent connect to the servers' own addresses, as k3s does by default")
	cmd.Flags().StringVar(&version, "version", "", "upgrade k3s to this `release`")
	return cmd
}

// registerTimeout is how long after its installer has returned a server may take to create its
// Node.
const registerTimeout = time.Minute

// readRegisteredK3s waits for a k3s that has just started to report its version, and for a
// recovery.
func readRegisteredK3s(ctx context.Context, a *command.App, configPath string) (k3shost.Host, *k3sdata.Cluster, error) {
	for waited := time.Duration(0); ; waited += time.Second {
		h, c, err := readK3sCluster(ctx, a, configPath)
		if err != nil || waited >= registerTimeout {
			return h, c, err
		}

		restoring := awaitsBackup(h, c)
		registering := c.UID != "" && c.ServerVersion() == "" && c.Unreadable == nil
		switch {
		case !restoring && !registering:
			return h, c, nil
		case waited > 0:
		case restoring:
			fmt.Fprintln(a.Stderr, "shimctl: waiting for the cluster to restore its backup")
		default:
			fmt.Fprintln(a.Stderr, "shimctl: waiting for the first k3s server to report its version")
		}
		if !timers.Sleep(ctx, time.Second) {
			return h, c, ctx.Err()
		}
	}
}

// awaitsBackup reports whether k3s, or its applications, would start without their restored data.
func awaitsBackup(h k3shost.Host, c *k3sdata.Cluster) bool {
	return h.Settings != nil && h.Settings.RestoreOn != "" && (!c.Exists() || recovery.Restoring(h.Config.DataDir))
}

func planServerInstall(h k3shost.Host, c *k3sdata.Cluster) (options map[string]string, _ error) {
	options, err := k3ssetup.PlanServerInstall(h.K3s, h.Settings, c, awaitsBackup(h, c))
	return options, withExitCode(err)
}

// withExitCode gives a refusal its exit code.
func withExitCode(err error) error {
	if _, refused := errors.AsType[k3ssetup.Refusal](err); refused {
		return &exitcode.Error{Code: exitcode.Unsafe, Err: err}
	}
	return err
}

func printServerInstall(
	ctx context.Context, a *command.App, h k3shost.Host, c *k3sdata.Cluster, configPath string,
) error {
	if _, err := planServerInstall(h, c); err != nil {
		return err
	}
	install := k3ssetup.ServerInstallCommand(ctx, c.ServerVersion(), h.K3s)
	switch {
	case c.ServerVersion() == "":
		fmt.Fprintln(a.Stderr, "shimctl: no k3s server has registered yet, so this installs the stable release")
	case configPath == config.DefaultNodeFile:
		install = "shimctl k3s prepare && " + install
	default:
		install = "shimctl k3s prepare --config " + service.ShellQuote(configPath) + " && " + install
	}
	_, err := fmt.Fprintln(a.Stdout, install)
	return err
}

func printAgentInstall(a *command.App, h k3shost.Host, version string, keepBalancer bool) error {
	token, err := h.K3s.SecureAgentToken()
	if err != nil {
		return err
	}
	if token == "" || version == "" {
		return errors.New("k3s hasn't started on this server yet. To install it: shimctl k3s install-command | sh")
	}
	if h.K3s.Stored.Agent == "" {
		fmt.Fprintln(a.Stderr, "shimctl: k3s has no agent token, so this is the server token, which gives full "+
			"control of the cluster. To get a weaker one: k3s token create")
	}

	// Without kineshim's balancer, the virtual address leads only to the primary's k3s, even while that is down.
	_, isVirtual := k3ssetup.APIURL(h.Config, h.K3s)
	reachesEitherServer := isVirtual && h.Config.APIServer.Listen != ""
	stayAtURL := reachesEitherServer && !keepBalancer && k3sdata.CanDisableLoadBalancer(version)

	_, err = fmt.Fprintln(a.Stdout, k3ssetup.AgentInstallCommand(version, kubernetesURL(a, h), token, stayAtURL))
	return err
}
