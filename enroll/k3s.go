package enroll

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/enroll/certs"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/pki/clientcerts"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// besideEtcd is the client address on a machine where k3s's embedded etcd has the default port.
const besideEtcd = "127.0.0.1:2385"

func (o Options) inspectK3s() (k3sconfig.Server, error) {
	k, err := k3sconfig.Inspect(cmp.Or(o.SystemRoot, "/"))
	if err != nil {
		return k, fmt.Errorf("read k3s's configuration: %w", err)
	}
	return k, nil
}

// needsMigration reports whether k3s has data in another datastore.
func needsMigration(k k3sconfig.Server) bool { return k.HasData && !k.UsesKineshim() }

// requireRestartableK3s refuses a virtual address beside which the k3s on this machine can't start.
func (o Options) requireRestartableK3s(cfg config.Node) error {
	k, err := o.inspectK3s()
	if err != nil { // it is reported later, if k3s is to be configured
		return nil
	}
	return k3ssetup.RequireNodeIP(cfg, k)
}

// k3sPort returns apiserver.server_port for the k3s on this machine; 0 is the default.
func (o Options) k3sPort() int {
	k, _ := o.inspectK3s()               // an error is reported later, if k3s is to be configured
	port, _ := strconv.Atoi(k.APIPort()) // k3s itself rejects anything else
	if port == config.DefaultAPIPort {
		return 0
	}
	return port
}

// defaultClientListen returns client_listen for a generated configuration; "" is the usual default.
// Beside an embedded etcd it is another port, so that k3s can keep running until it is migrated.
func (o Options) defaultClientListen() string {
	k, err := o.inspectK3s() // an error is reported later, if k3s is to be configured
	if err == nil && k.EmbeddedEtcd && (o.K3s || join.CanListen("127.0.0.1:2379") != nil) {
		return besideEtcd
	}
	return ""
}

// saveK3sSettings stores the settings from an enrollment. A k3s that has yet to be migrated keeps its
// tokens, because its data are encrypted with them.
func (o Options) saveK3sSettings(dataDir string, e member.Enrolment) error {
	s, err := k3ssetup.Decode(e.K3s)
	if s == nil || err != nil {
		return err
	}
	k, err := o.inspectK3s()
	if err != nil {
		return err
	}
	if own := k.Tokens(); needsMigration(k) && own.Server != "" {
		s = &k3ssetup.Settings{Tokens: own, MigrateFrom: cmp.Or(s.MigrateFrom, e.Identity.Name), Rehearsal: s.Rehearsal}
	}
	return s.Save(dataDir)
}

// prepareK3s issues the certificate of the k3s on a newly enrolled node, so that it exists before the
// node starts. If the cluster configures k3s, it writes the drop-in too, but never for a k3s with
// data, which would start on an empty datastore and overwrite its token, or for an agent.
func (o Options) prepareK3s(cfg config.Node) error {
	if err := o.requireRestartableK3s(cfg); err != nil || !cfg.IssuesCertificates() {
		return err
	}
	renewer, err := certs.ClientRenewer(cfg)
	if err == nil {
		err = renewer.Renew(time.Now())
	}
	if err != nil {
		return err
	}
	s, k, err := o.managedK3s(cfg)
	if s == nil || err != nil {
		return err
	}
	if k.HasData || k.Agent {
		return s.CheckRehearsal(k)
	}
	_, err = o.writeK3sDropIn(cfg, k, s.Tokens)
	return err
}

// writeK3sDropIn writes the drop-in for cfg, with the cluster settings that have arrived so far.
func (o Options) writeK3sDropIn(cfg config.Node, k k3sconfig.Server,
	tokens k3sconfig.Tokens) (d k3ssetup.DropIn, err error) {
	if _, err := CompleteMembers(&cfg); err != nil {
		return d, err
	}
	stored, err := settings.Read(cfg.DataDir)
	if err != nil {
		return d, err
	}
	cfg, _ = stored.Override(cfg) // as the service does; doctor reports sections that don't fit

	k3ssetup.WarnOfNodeIP(cfg, k, o.Warn)
	k3ssetup.WarnOfRoute(cfg, k, o.Warn)
	if d, err = k3ssetup.NewDropIn(cfg, k, tokens); err == nil {
		_, err = d.Write(k)
	}
	return d, err
}

// finishK3s updates the drop-in of a node that may have received virtual addresses since it started,
// and prints what is left to do.
func (o Options) finishK3s(ctx context.Context, cfg config.Node, stdout io.Writer) {
	// printK3sSteps reports an error.
	if s, k, err := o.managedK3s(cfg); s != nil && err == nil && !k.HasData && !k.Agent {
		d, err := o.writeK3sDropIn(cfg, k, s.Tokens)
		if err == nil {
			err = d.CheckEffective(k.Root)
		}
		if err != nil {
			o.Warn(err.Error())
		}
		fmt.Fprint(stdout, d.Notice())
	}
	o.printK3sSteps(ctx, cfg, stdout)
}

// managedK3s returns nil settings unless kineshim configures the k3s on this machine.
func (o Options) managedK3s(cfg config.Node) (s *k3ssetup.Settings, k k3sconfig.Server, err error) {
	if k3ssetup.Supported(cfg) != nil {
		return nil, k, nil
	}
	if s, err = k3ssetup.LoadSettings(cfg.DataDir); s == nil || err != nil {
		return nil, k, err
	}
	k, err = o.inspectK3s()
	return s, k, err
}

// printK3sSteps prints what is left to do for the k3s on this machine.
func (o Options) printK3sSteps(ctx context.Context, cfg config.Node, stdout io.Writer) {
	s, k, err := o.managedK3s(cfg)
	switch {
	case err != nil:
		o.Warn(err.Error())
	case s == nil:
		printK3sOptions(cfg, stdout)
		if k, err := o.inspectK3s(); err == nil && needsMigration(k) {
			fmt.Fprintf(stdout, "\nThe k3s in %s has data. Don't change its configuration: it would start an empty "+
				"cluster. To move its data into kineshim: shimctl k3s migrate\n", k.ServerDir)
		}
	case k.Agent:
		fmt.Fprintf(stdout, "\nk3s's configuration is unchanged: %v\n", k3ssetup.ErrAgent)
	case needsMigration(k) && s.MigrateFrom == cfg.Name:
		fmt.Fprintf(stdout, "\nThe k3s in %s has data. It keeps its tokens, and its configuration is unchanged.\n"+
			"When all three machines have joined, move its data into kineshim, as root:\n\n  shimctl k3s migrate\n",
			k.ServerDir)
	case needsMigration(k):
		fmt.Fprintf(stdout, "\nThe k3s in %s has data. It keeps its tokens, and its configuration is unchanged.\n"+
			"To move it to kineshim, run this as root, first on %s and then here:\n\n  shimctl k3s migrate\n",
			k.ServerDir, s.MigrateFrom)
	case k.HasData:
		fmt.Fprintf(stdout, "\nThe k3s on this machine already uses kineshim, and its configuration is unchanged. "+
			"If the datastore is empty, restore a backup before you start k3s: see docs/recover/restore.md.\n")
	case s.RestoreOn != "":
		fmt.Fprintf(stdout, "\nk3s is configured in %s, with the backup's tokens.\n%s", k.DropIn,
			installSteps(*s, k, readK3sCluster(ctx, cfg.ControlSocket)))
	default:
		fmt.Fprintf(stdout, "\nk3s is configured in %s.\n%s%s", k.DropIn, tokenAdvice(k),
			installSteps(*s, k, readK3sCluster(ctx, cfg.ControlSocket)))
	}
}

// tokenAdvice names the same file as the manual. k3s writes it when it starts.
func tokenAdvice(k k3sconfig.Server) string {
	return fmt.Sprintf("Once k3s runs, keep a copy of %s/token: a snapshot can't be restored without it.\n"+
		"A backup (shimctl backup setup) needs its recovery key instead.\n", k.ServerDir)
}

// installSteps explains how to install k3s. c is nil if the datastore isn't available yet.
func installSteps(s k3ssetup.Settings, k k3sconfig.Server, c *k3sdata.Cluster) string {
	const pinned = "\n\n  shimctl k3s install-command | sh\n"
	switch {
	case s.MigrateFrom != "" && (c == nil || !c.Exists()):
		return "Don't install k3s here before shimctl k3s migrate has finished on " + s.MigrateFrom + ". Then, as root:" +
			pinned
	case s.RestoreOn != "":
		return "Install it only with this command, as root, on one server after the other. It waits for the\n" +
			"restored data, and installs the cluster's version:" + pinned
	case c == nil:
		return "When the cluster is running, install k3s on one server after the other, as root. Both get the same " +
			"version:" + pinned
	}
	if b, err := c.Bootstrap(s.Server); err != nil || b != nil && b.Tokens(s.Tokens) != s.Tokens {
		return "But k3s's tokens have changed since they were stored. As root, run shimctl k3s configure, and then:" + pinned
	}
	if c.Unreadable != nil {
		return "The cluster's k3s version is unknown: " + c.Unreadable.Error() + ". Then, as root:" + pinned
	}
	if version := c.ServerVersion(); version != "" {
		if _, err := c.OptionsToInherit(k); err != nil {
			return err.Error() + ". Then install k3s, as root:" + pinned
		}
		return "Install the cluster's version of k3s, " + version + ", as root:" + pinned
	}
	return "No server runs k3s yet. Install it on one server after the other, as root. Both get the same version:" + pinned
}

// readK3sCluster returns nil if the node doesn't serve yet.
func readK3sCluster(ctx context.Context, socket string) *k3sdata.Cluster {
	conn, err := dialControl(socket)
	if err != nil {
		return nil
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	c, err := k3sdata.Read(ctx, etcdserverpb.NewKVClient(conn))
	if err != nil {
		return nil
	}
	return c
}

// printK3sOptions prints how k3s on this machine connects to its datastore.
func printK3sOptions(cfg config.Node, stdout io.Writer) {
	switch {
	case cfg.IssuesCertificates() && cfg.ClientTLS.Enabled():
		fmt.Fprintf(stdout, "\nThe k3s on this machine needs, besides the address and what verifies "+
			"client_tls.cert_file, in %s:\n\n  %s\n",
			clientcerts.K3sConfig, strings.Join(clientcerts.In(cfg.DataDir).K3sCertificateYAML(), "\n  "))
	case cfg.IssuesCertificates():
		a := cfg.ClientAddresses()[0]
		a.HostPort = config.DialAddress(a.HostPort)
		d := clientcerts.In(cfg.DataDir)
		fmt.Fprintf(stdout, "\nk3s on this machine, as root:\n\n  %s\n\nor, in %s:\n\n  %s\n", d.K3sCommand(a.URL()),
			clientcerts.K3sConfig, strings.Join(d.K3sYAML(a.URL()), "\n  "))
	}
}
