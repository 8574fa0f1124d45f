// Package witnessenroll makes a machine the witness of a cluster.
package witnessenroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"kineshim/enroll/setup"
	"kineshim/internal/cli/witnesspipe"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/fsutil"
	"kineshim/internal/process/service"
	"kineshim/internal/record"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// UnitName is the systemd unit of the package.
const UnitName = "raftwitness.service"

var packaged = setup.Service{Unit: UnitName, DefaultConfig: config.DefaultWitnessFile}

// Options are the flags and arguments of join.
type Options struct {
	// Config is the path of the configuration, which is written if it doesn't exist.
	Config string
	// Enrolment is a file to join with, or "-" for standard input; "" joins with a token.
	Enrolment string
	// Advertise is the address at which the others reach this machine, and Name what it is called
	// in its clusters. Both are detected if empty.
	Advertise, Name string
	DataDir         string
	// Site is the cluster's name on this witness; "" keeps the one that it has.
	Site string
	// Listen and HTTPListen are for a generated configuration.
	Listen, HTTPListen string
	// Check stops after the validation, and DryRun after asking the cluster.
	Check, DryRun bool
	// Warn prints a warning.
	Warn func(string)
	// portForwarded means that Advertise need not be a local address, as in a container.
	portForwarded bool
}

// Join makes this machine the witness of a cluster. An interrupted call can simply be repeated.
func (o Options) Join(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	if o.Enrolment != "" {
		return o.joinByFile(ctx, stdin, stdout)
	}
	return o.joinByToken(ctx, stdin, stdout)
}

// witnessSetup is the witness's configuration.
type witnessSetup struct {
	join.ConfigFile
	cfg     config.Witness
	misread configcheck.Problems
}

// newSetup reads the configuration, or generates one from the command line.
func (o Options) newSetup() (witnessSetup, error) {
	s := witnessSetup{Path: o.Config}
	there, err := config.Read(o.Config)
	if err == nil {
		s.cfg, err = config.ParseWitness(o.Config, there)
		if s.misread, err = configcheck.Parsed(err); err == nil && o.Name != "" && o.Name != s.cfg.Name {
			err = fmt.Errorf("%s exists already, with node: %s, not %s: change or remove it", o.Config, s.cfg.Name, o.Name)
		}
		return s, err
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	if o.Name == "" {
		if _, o.Name, err = join.HostName(); err != nil {
			return s, err
		}
	}
	listen := cmp.Or(o.Listen, net.JoinHostPort("", strconv.Itoa(config.DefaultRaftPort)))
	s.Text = config.WitnessFile("raftwitness join", o.Name, o.DataDir, listen, o.HTTPListen)
	s.cfg, err = config.ParseWitness("the configuration to be written to "+o.Config, s.Text)
	return s, err
}

// identityIn returns the witness's identity in a cluster, which is empty if it hasn't joined.
func (s witnessSetup) identityIn(cluster string) (member.Identity, error) {
	id, err := member.LoadIdentity(filepath.Join(s.cfg.DataDir, cluster))
	if err != nil && !errors.Is(err, member.ErrNotEnrolled) {
		return id, fmt.Errorf("%w\nNothing was changed here. Fix that on this machine first, then repeat the command", err)
	}
	return id, nil
}

// joinByFile joins with the file that kineshim init or shimctl witness replace has written for this
// witness.
func (o Options) joinByFile(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	e, err := o.readEnrolment(ctx, stdin)
	if err != nil {
		return err
	}
	if e.Identity.Role != record.Witness {
		return fmt.Errorf("%s is for the data node %q. On its machine: kineshim join %s",
			o.source(), e.Identity.Name, o.Enrolment)
	}

	// Other files only store the identity, as they always have: they may be applied on another machine.
	self := e.Identity.Self()
	setsUpHost := o.piped() || self.Remote()

	if _, err := os.Stat(o.Config); errors.Is(err, fs.ErrNotExist) {
		o.Name = cmp.Or(o.Name, e.Identity.Name)
		if setsUpHost {
			o.Listen = cmp.Or(o.Listen, anyHost(self.Raft))
		}
	}
	s, err := o.newSetup()
	if err != nil {
		return err
	}

	existing, err := s.identityIn(e.Identity.ClusterID)
	if err != nil {
		return err
	}

	// A member keeps its name when it moves, so a shared host may have another one in each cluster.
	knownName := e.Identity.Name == s.cfg.Name || e.Identity.Name == existing.Name
	if !knownName && !setsUpHost {
		return fmt.Errorf("%s is for %q, this witness is %q", o.Enrolment, e.Identity.Name, s.cfg.Name)
	}
	if err := o.checkSite(s, e.Identity.ClusterID); err != nil {
		return err
	}
	if err := o.validate(ctx, s, stdout); err != nil || o.Check {
		return err
	}
	if setsUpHost {
		if err := o.followPort(&s, existing, e.Identity, stdout); err != nil {
			return err
		}
		if err := o.checkPort(s, self.Raft); err != nil {
			return err
		}
	}

	if err := s.Save(s.cfg.DataDir); err != nil {
		return err
	}
	old, err := save(s.cfg, e, stdout)
	if err != nil {
		return err
	}
	setup.WarnOfDynamicAddresses(o.Warn, self.Raft)
	o.printFirewall(ctx, s, serversOf(e.Identity), stdout)

	// an earlier attempt with a token may have left its key
	if err := (join.Client{Dir: filepath.Join(s.cfg.DataDir, e.Identity.ClusterID)}).Forget(); err != nil {
		return err
	}
	if votes, err := o.finish(ctx, s, e.Identity.ClusterID, stdout); err != nil || votes {
		return err
	}

	if setsUpHost {
		return s.start(ctx, stdout)
	}
	if old != "" {
		fmt.Fprintf(stdout, "%s is no longer valid. Start raftwitness, or restart it if it is running.\n", old)
	}
	return nil
}

// joinByToken joins the cluster that issued the token.
func (o Options) joinByToken(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	s, err := o.newSetup()
	if err != nil {
		return err
	}
	if err := o.validate(ctx, s, stdout); err != nil || o.Check {
		return err
	}
	t, err := setup.ReadToken(stdin, stdout, record.Witness)
	if err != nil {
		return err
	}
	if s, err = o.setupFor(t, s); err != nil {
		return err
	}
	if err := o.checkSite(s, t.Cluster); err != nil {
		return err
	}
	o.printFirewall(ctx, s, t.Addresses, stdout)

	dir := filepath.Join(s.cfg.DataDir, t.Cluster)
	id, err := member.LoadIdentity(dir)
	switch {
	case err == nil && t.Renews(dir):
		err = o.requestEnrolment(ctx, t, s, stdout)
	case err == nil:
		fmt.Fprintf(stdout, "This machine is %s of cluster %s already.\n", id.ServerID, id.ClusterID)
		if s.Text != nil && !o.DryRun { // the OS was reinstalled, and the data kept
			o.Name = id.Name
			if s, err = o.newSetup(); err == nil {
				fmt.Fprintf(stdout, "%s was missing. Writing it again.\n", s.Path)
				err = s.Save(s.cfg.DataDir)
			}
		}
	case errors.Is(err, member.ErrNotEnrolled):
		err = o.requestEnrolment(ctx, t, s, stdout)
	}
	if err != nil || o.DryRun {
		return err
	}
	if votes, err := o.finish(ctx, s, t.Cluster, stdout); err != nil || votes {
		return err
	}
	return s.start(ctx, stdout)
}

// setupFor returns the setup with the name that the token requires, if any.
func (o Options) setupFor(t join.Token, s witnessSetup) (_ witnessSetup, err error) {
	if t.Replaces == "" {
		return s, nil
	}

	existing, err := s.identityIn(t.Cluster)
	if err != nil {
		return s, err
	}
	if existing.Name == t.Replaces { // a pipe may have enrolled it under another name than the file's
		s.cfg.Name = existing.Name
	}

	if o.Name, err = setup.ReplacedName(t, o.Name, s.cfg.Name, s.ConfigFile); err != nil || s.Text == nil {
		return s, err
	}
	return o.newSetup()
}

// requestEnrolment requests an enrollment from the first node, and stores it.
func (o Options) requestEnrolment(ctx context.Context, t join.Token, s witnessSetup, stdout io.Writer) error {
	v, err := setup.NewClient(t, s.cfg.Name, filepath.Join(s.cfg.DataDir, t.Cluster), stdout)
	if err != nil {
		return err
	}
	v.SetAddresses = func(q *join.Request, local net.IP) error { return o.setAddresses(s, q, local) }
	if o.DryRun {
		a, q, err := v.CheckReachable(ctx, s.cfg.Listen)
		if err != nil {
			return err
		}
		fmt.Fprintf(stdout, "Nothing was changed. %s would accept this machine in cluster %s, as its witness, named %s, at "+
			"%s. raftwitness join would:\n", a.Founder, t.Cluster, q.Name, q.Raft)
		setup.PrintConfigPlan(stdout, s.ConfigFile)
		fmt.Fprintf(stdout, "  keep its identity and its certificate in %s\n", v.Dir)
		warnIfVolatile(v.Dir, stdout)
		setup.WarnOfDynamicAddresses(o.Warn, q.Raft)
		o.warnIfUnreachable(a, q)
		return nil
	}
	e, _, err := v.Join(ctx)
	if err != nil {
		return err
	}
	if err := s.Save(s.cfg.DataDir); err != nil {
		return err
	}
	if _, err := save(s.cfg, e, stdout); err != nil {
		return err
	}
	setup.PrintAddress(stdout, e.Identity)
	setup.WarnOfDynamicAddresses(o.Warn, e.Identity.Self().Raft)

	// The join has succeeded, whatever this finds.
	if a, q, err := v.CheckReachable(ctx, s.cfg.Listen); err != nil {
		o.Warn(fmt.Sprintf("can't check that the servers reach this witness (%v): see shimctl status", err))
	} else {
		o.warnIfUnreachable(a, q)
	}
	return v.Finish()
}

func (o Options) warnIfUnreachable(a join.Answer, q join.Request) {
	if a.Unreachable == "" {
		return
	}
	o.Warn(fmt.Sprintf("%s can't connect to this witness at %s (%s). Automatic failover is not armed until both "+
		"servers can: open or publish that port. If this machine is outside the site, or behind address translation, "+
		"see %s", a.Founder, q.Raft, a.Unreachable, witnesspipe.Manual))
}

// setAddresses completes the request with the address at which the others reach this witness.
func (o Options) setAddresses(s witnessSetup, q *join.Request, local net.IP) error {
	listen, port, err := net.SplitHostPort(s.cfg.Listen)
	if err != nil {
		return err
	}
	host := o.Advertise
	if published, at, err := net.SplitHostPort(host); err == nil && o.portForwarded {
		host, port = published, at
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 {
		return fmt.Errorf("%q is not a port: advertise an address such as 192.168.1.12, or 192.168.1.12:12384", port)
	}
	if ip := net.ParseIP(listen); host == "" && listen != "" && (ip == nil || !ip.IsUnspecified()) {
		host = listen
	}
	expected := join.HostOf(q.Raft) // of a replacement
	host = cmp.Or(host, expected, local.String())
	if host != expected && !local.IsLoopback() { // on loopback, all members are on this machine
		if host, err = join.LocalNames().Advertised(context.Background(), host); err != nil {
			return err
		}
	}
	// a witness that has a configuration may be running on the port
	if q.Raft, err = join.At(host, int(number)); err != nil || s.Text == nil || o.portForwarded {
		return err
	}
	return join.CanListen(q.Raft, s.cfg.HTTPListen)
}

// start starts the witness's service, or prints how to start it.
func (s witnessSetup) start(ctx context.Context, stdout io.Writer) error {
	if !packaged.Runs(ctx, s.Path) {
		fmt.Fprintf(stdout, "Start it, or restart it if it is running: %s\n",
			service.CommandAsOwner(s.cfg.DataDir, "raftwitness --config "+s.Path))
		return nil
	}
	if err := s.allowLowPort(ctx, stdout); err != nil {
		return err
	}
	if err := service.RestartUnit(ctx, UnitName); err != nil {
		return fmt.Errorf("%w\nsee journalctl -u raftwitness, then run this command again", err)
	}
	fmt.Fprintf(stdout, "%s is running, and starts with the machine.\n", UnitName)
	return nil
}

func warnIfVolatile(dir string, stdout io.Writer) {
	if why := fsutil.VolatileWarning(dir); why != "" {
		fmt.Fprintf(stdout, "Warning about this witness: %s.\n", why)
	}
}

// save makes this witness a member of the enrolment's cluster. It returns the server ID that it had
// there before; "" if none.
func save(cfg config.Witness, e member.Enrolment, stdout io.Writer) (replaced string, err error) {
	if !member.IsClusterID(e.Identity.ClusterID) { // it becomes the name of a directory
		return "", fmt.Errorf("%q is not the ID of a cluster", e.Identity.ClusterID)
	}
	dir := filepath.Join(cfg.DataDir, e.Identity.ClusterID)
	if old, err := member.LoadIdentity(dir); err == nil && e.Identity.Renews(old) {
		replaced = old.ServerID
	}
	if err := e.Save(dir); err != nil {
		return "", err
	}
	fmt.Fprintf(stdout, "joined cluster %s as %s\n", e.Identity.ClusterID, e.Identity.ServerID)
	warnIfVolatile(dir, stdout)
	return replaced, nil
}
