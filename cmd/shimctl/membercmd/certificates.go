package membercmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
)

const (
	// renewalTimeout is how long certificates renew waits for all members, and renewalPoll the
	// interval of its checks.
	renewalTimeout, renewalPoll = time.Minute, time.Second
	// renewGrace is the extra time for a node that has to notify the other two members.
	renewGrace = 15 * time.Second
)

const restartK3sTwice = "k3s trusts the old CA until it has restarted twice: shimctl status says when and how.\n"

// NewCertificates returns the command certificates.
func NewCertificates(a *command.App) *cobra.Command {
	renew := &cobra.Command{
		Use:   "renew",
		Short: "renew the certificate authority, for example if its key may have leaked",
		Long: `renew creates a new certificate authority (CA) and issues new certificates to all members. The old
CA key, which is stored on both servers, is then no longer trusted. The datastore stays
available. shimctl node replace also renews the CA.

k3s reads the etcd endpoint's CA only at startup. It must restart twice: to trust the new one, and
then to drop the old one. shimctl status reports restart_needed each time.

A member that is down gets its certificate when it returns. Until then, the old CA remains trusted:
this command fails after a minute, and shimctl status shows what the renewal waits for. Operators
who use --credentials need new files: kineshim operator NAME.

You don't need this command to keep certificates from expiring: members renew them automatically.`,
		Example: `  sudo shimctl certificates renew`,
		Args:    command.NoArgs,
		RunE:    command.Run(func(ctx context.Context, _ []string) error { return renewAuthority(ctx, a) }),
	}
	confirm := &cobra.Command{
		Use:   "confirm",
		Short: "confirm that this server's etcd clients have loaded a renewed CA",
		Long: `confirm tells this server that its etcd clients have restarted since clients/ca.crt last changed, so
that the renewal of the etcd endpoint's CA continues. Run it when shimctl status asks for it. A
client that hasn't restarted may then fail to connect until it does.

You don't need it for k3s, RKE2 or k0s under systemd: kineshim notices their restarts.`,
		Example: `  sudo shimctl certificates confirm`,
		Args:    command.NoArgs,
		RunE:    command.Run(func(ctx context.Context, _ []string) error { return confirmClients(ctx, a) }),
	}
	return command.Group("certificates", "renew the certificate authority", renew, confirm)
}

func confirmClients(ctx context.Context, a *command.App) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()

	ctx, cancel := context.WithTimeout(ctx, a.Timeout+renewGrace)
	defer cancel()
	r, err := proto.NewEndpointCAControlClient(n.Conn).Confirm(ctx,
		&proto.ConfirmClientsRequest{Operator: client.Operator()})
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}

	if r.GetWasNeeded() {
		fmt.Fprintln(a.Stdout, "Confirmed. shimctl status shows whether another restart is needed.")
	} else {
		fmt.Fprintf(a.Stdout, "Nothing has changed: the etcd clients of %s need no restart.\n", n.Status.GetNode())
	}
	return nil
}

// renewAuthority starts a renewal, or follows one that is in progress, and prints its progress.
func renewAuthority(ctx context.Context, a *command.App) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	authority := proto.NewAuthorityControlClient(n.Conn)
	last := ""
	for end := time.Now().Add(renewalTimeout); ; {
		ask, cancel := context.WithTimeout(ctx, a.Timeout+renewGrace)
		r, err := authority.Renew(ask, &proto.RenewAuthorityRequest{Operator: client.Operator(), Follow: last != ""})
		cancel()
		switch {
		case err != nil:
			return client.ExplainCallError(n.Address, err)
		case r.GetWaiting() == "":
			fmt.Fprintln(a.Stdout, "The cluster has a new certificate authority. "+
				"Operators who use --credentials need new files: kineshim operator NAME")
			fmt.Fprint(a.Stdout, restartK3sTwice)
			return nil
		case r.GetWaiting() != last:
			last = r.GetWaiting()
			fmt.Fprintf(a.Stdout, "waiting: %s\n", last)
		}
		if time.Now().After(end) {
			return errors.New("the renewal hasn't finished, so old keys are still valid. " +
				"It continues in the background, and needs all members: shimctl status")
		}
		select {
		case <-ctx.Done():
			return errors.New("interrupted; the renewal continues in the background: shimctl status")
		case <-time.After(renewalPoll):
		}
	}
}
