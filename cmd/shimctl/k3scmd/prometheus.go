package k3scmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/config"
	"kineshim/proto"
	"kineshim/status/monitor/promstack"
)

const metricsPage = "docs/reference/metrics.md"

func newPrometheus(a *command.App) *cobra.Command {
	var configPath string
	cmd := &cobra.Command{
		Use:   "prometheus RELEASE",
		Short: "print the manifest that connects kube-prometheus-stack",
		Long: `prometheus prints a ScrapeConfig for the members, a PrometheusRule with the alerts, and a ConfigMap
with the Grafana dashboard. RELEASE is the name of the chart's Helm release: Prometheus ignores
objects with another one.

It assumes that all members use this server's http_listen port, and warns of those that it can't
reach there. A remote witness is left out.`,
		Example: `  sudo sh -c 'shimctl k3s prometheus kube-prometheus-stack | k3s kubectl apply -n monitoring -f -'`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return errors.New("give the name of kube-prometheus-stack's release: see helm list --all-namespaces")
			}
			return promstack.CheckRelease(args[0])
		},
		RunE: command.Run(func(ctx context.Context, args []string) error {
			h, err := k3shost.Load(a, configPath)
			if err != nil {
				return err
			}
			useSocketOf(a, h)
			n, err := a.Open(ctx)
			if err != nil {
				return err
			}
			defer n.Close()
			return printPrometheus(ctx, a, h.Config, n.Status, args[0])
		}),
	}
	addConfigFlag(cmd, &configPath)
	return cmd
}

func printPrometheus(ctx context.Context, a *command.App, cfg config.Node, st *proto.StatusResponse,
	release string) error {
	_, port, err := net.SplitHostPort(cfg.HTTPListen)
	if err != nil {
		return errors.New("this server has no metrics port: set http_listen on all members; see " + metricsPage)
	}

	var targets []promstack.Target
	for _, name := range slices.Sorted(maps.Keys(cfg.Members)) {
		if st.Member(name).GetRemote() {
			fmt.Fprintf(a.Stderr, "shimctl: %s is left out, because its metrics port must not be open to the Internet\n", name)
			continue
		}
		member := cfg.Members[name]
		host, _, err := net.SplitHostPort(member.Raft)
		if err != nil {
			return fmt.Errorf("the address of %s: %w", name, err)
		}

		address := net.JoinHostPort(host, port)
		targets = append(targets, promstack.Target{Address: address, Witness: member.Witness()})
		conn, err := (&net.Dialer{Timeout: a.Timeout}).DialContext(ctx, "tcp", address)
		if err != nil {
			fmt.Fprintf(a.Stderr, "shimctl: warning: Prometheus will report %s as down: %v. Set http_listen there to "+
				"0.0.0.0:%s, and open that port; see %s\n", name, err, port, metricsPage)
			continue
		}
		_ = conn.Close() // nothing was sent
	}

	_, err = io.WriteString(a.Stdout, promstack.Manifest(release, targets))
	return err
}
