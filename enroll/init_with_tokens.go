package enroll

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"kineshim/enroll/passwords"
	"kineshim/enroll/setup"
	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/k3s/k3ssetup"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

const (
	// defaultAPIServer is the address of the balancer for the Kubernetes API if there is a virtual
	// address.
	defaultAPIServer = ":7443"
)

// InitWithTokens creates a cluster with this machine as its first node, and prints a token for each
// of the other two, or the pipe for a remote witness.
func (o Options) InitWithTokens(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	o.Warn = withoutRepeats(o.Warn)
	shared, err := config.SharedYAML(o.vips(), o.apiServer(), o.k3sPort())
	if err != nil {
		return err
	}
	if o.K3s && o.VIP != "" { // k3s's second endpoint
		shared += config.VIPEtcdYAML
	}
	if o.K3s && o.SelectsPlainText() {
		return fmt.Errorf("--k3s: %w", k3ssetup.ErrOwnCertificates)
	}
	s, err := o.newSetup("kineshim init", shared)
	if err != nil {
		return err
	}
	if err := checkNotMember(s.cfg.DataDir); err != nil {
		return err
	}
	if own, ok := s.cfg.Members[s.cfg.Name]; ok && o.Advertise != "" && o.Advertise != join.HostOf(own.Raft) {
		o.Warn(fmt.Sprintf("--advertise is ignored, because %s has members.%s", s.Path, s.cfg.Name))
	}
	if o.Advertise == "" {
		if o.Advertise, err = join.OwnAddress(s.virtualAddresses()...); err != nil {
			return err
		}
	}
	self, err := s.reachableMember(ctx, o.Advertise)
	if err != nil {
		return err
	}
	if err := join.CanListen(self.Raft, self.Peer, self.Postgres); err != nil {
		return err
	}
	if err := o.validate(ctx, s.withMembers(self)); err != nil {
		return err
	}
	if err := join.CanListen(s.ownListeners()...); err != nil {
		return err
	}

	self.ServerID = member.NewServerID(self.Name)
	f := join.New(member.NewClusterID(), s.cfg.Timing.HeartbeatTimeout, self)
	if err := o.reserveWitness(f, s.cfg); err != nil {
		return err
	}
	o.warnOfWitnessName(ctx)

	k3s, err := o.newK3sSettings(s.cfg)
	if err != nil {
		return err
	}
	o.warnOfSetup(ctx, s.withMembers(self).cfg)
	if o.Check {
		return setup.PrintValid(stdout)
	}
	if o.DryRun {
		return o.printInitPlan(ctx, s, self, stdout)
	}
	if err := s.saveAmended(stdout); err != nil {
		return err
	}
	tokens, err := o.bootstrap(ctx, s, f, k3s)
	if err != nil {
		return err
	}
	fmt.Fprintf(stdout, "Cluster %s is being created; this machine is its node %s, at %s.\n",
		f.Cluster, self.Name, join.HostOf(self.Raft))
	started, err := s.start(ctx, stdout)
	if err != nil {
		err = fmt.Errorf("%w. The cluster has been created nevertheless. Fix that, then: systemctl start kineshim", err)
	}
	o.printFirewall(ctx, s.withMembers(self).cfg, stdout)

	fmt.Fprint(stdout, instructions(f, tokens)) // the tokens can't be shown again
	o.printRecoverySteps(stdout)
	o.finishK3s(ctx, s.withMembers(self).cfg, stdout)
	o.printPlainTextNotice(s, stdout)
	if started && k3s != nil && k3s.MigrateFrom != "" {
		return o.offerMigration(ctx, s.cfg, stdin, stdout)
	}
	return err
}

// printInitPlan prints what init would do, for --dry-run.
func (o Options) printInitPlan(ctx context.Context, s nodeSetup, self member.Peer, stdout io.Writer) error {
	major, err := s.postgresMajor(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(stdout, "Nothing has changed. kineshim init would:\n")
	s.printConfigPlan(stdout)
	fmt.Fprintf(stdout, "  create a cluster, with this machine as %s at %s, Raft %s, peer %s, "+
		"PostgreSQL %d at %s\n", self.Name, join.HostOf(self.Raft), self.Raft, self.Peer, major, self.Postgres)
	fmt.Fprintf(stdout, "  keep its identity, its certificate authority and its data in %s\n", s.cfg.DataDir)
	if o.Witness == "" {
		fmt.Fprintf(stdout, "  print a command for the other server and one for the witness, valid for %s\n", o.ValidFor)
	} else {
		fmt.Fprintf(stdout, "  print a command for the other server, valid for %s, and the pipe for the witness at %s\n",
			o.ValidFor, o.Witness)
	}
	if o.backup != nil {
		fmt.Fprintln(stdout, "  restore that backup when both have joined, and continue to back up to the same place")
	}
	if err := o.printK3sPlan(stdout); err != nil {
		return err
	}

	o.printFirewall(ctx, s.withMembers(self).cfg, stdout)
	return nil
}

// vips returns the distinct addresses in --vip, between commas or blanks.
func (o Options) vips() (all []string) {
	for v := range strings.FieldsFuncSeq(o.VIP, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		if !slices.Contains(all, v) {
			all = append(all, v)
		}
	}
	return all
}

// apiServer returns the balancer's address: the flag's or, with a virtual address, the default.
func (o Options) apiServer() string {
	if o.APIServerListen == "" && o.VIP != "" {
		return defaultAPIServer
	}
	return o.APIServerListen
}

// bootstrap writes the first node's files. The list of invitations comes last: until it exists,
// init can be repeated.
func (o Options) bootstrap(ctx context.Context, s nodeSetup, f *join.Bootstrap,
	k3s *k3ssetup.Settings) ([]join.Token, error) {
	cluster, self := f.Cluster, f.Founder
	now := time.Now()
	if err := pki.CheckClock(now); err != nil {
		return nil, err
	}
	authority, err := pki.NewAuthority(cluster, now)
	if err != nil {
		return nil, err
	}
	own, err := member.Identity{ClusterID: cluster, Name: self.Name, ServerID: self.ServerID,
		Role: record.Data}.Enrolment(authority, s.cfg.CertificateLifetime)
	if err != nil {
		return nil, err
	}
	var tokens []join.Token
	for _, role := range f.Missing() {
		t, err := f.Invite(role, authority.Fingerprint(), o.ValidFor, now)
		if err != nil {
			return nil, err
		}
		tokens = append(tokens, t)
	}
	secrets, err := passwords.Generate()
	if err != nil {
		return nil, err
	}
	if err := s.Save(s.cfg.DataDir); err != nil {
		return nil, err
	}
	if err := passwords.SaveEncoded(s.cfg.DataDir, secrets); err != nil {
		return nil, err
	}
	if err := own.Certificates.Save(member.CertificatesDir(s.cfg.DataDir)); err != nil {
		return nil, err
	}
	if err := saveNewK3sSettings(s.cfg.DataDir, k3s); err != nil {
		return nil, err
	}
	if err := o.prepareK3s(s.withMembers(self).cfg); err != nil {
		return nil, err
	}
	if err := o.stageBackup(ctx, s, cluster); err != nil {
		return nil, err
	}
	if err := (join.Store{Dir: s.cfg.DataDir}).Save(f); err != nil {
		return nil, err
	}
	return tokens, s.Own(s.cfg.DataDir)
}

// instructions explains how to use the tokens.
func instructions(f *join.Bootstrap, tokens []join.Token) string {
	var b strings.Builder
	for _, t := range tokens {
		where := "On the other server"
		if t.Role == record.Witness {
			where = "On the witness machine"
		}
		fmt.Fprintf(&b, "\n%s, as root, before %s:\n\n  %s\n", where,
			t.Expires.UTC().Format("2006-01-02 15:04 UTC"), t.Command())
	}

	if witness := f.RemoteWitness(); witness != "" {
		if len(tokens) > 0 {
			fmt.Fprintf(&b, "\nIt connects to %s. The cluster starts when it has joined: shimctl status.\n"+
				"The token admits one machine, once. Keep it secret until then. For a new one: kineshim token.\n",
				f.Founder.Raft)
		}
		return b.String() + pipeInstructions(witness)
	}

	fmt.Fprintf(&b, "\nThe two machines connect to %s. The cluster starts when both have joined: shimctl status.\n"+
		"Each token admits one machine, once. Keep it secret until then. For new ones: kineshim token.\n",
		f.Founder.Raft)
	return b.String()
}

// NewTokens prints new tokens for the members that have not joined yet. It also completes an init
// that was interrupted after it had written its list of invitations.
func (o Options) NewTokens(ctx context.Context, stdout io.Writer) error {
	cfg, err := o.loadRunning()
	if err != nil {
		return err
	}
	authority, err := pki.LoadAuthority(member.CertificatesDir(cfg.DataDir))
	if err != nil {
		return err
	}
	o.warnOfWitnessName(ctx)

	var tokens []join.Token
	f, err := join.Store{Dir: cfg.DataDir}.Change(func(f *join.Bootstrap) (bool, error) {
		if err := o.reserveWitness(f, cfg); err != nil {
			return false, err
		}
		if o.ForRole == string(record.Witness) && f.RemoteWitness() != "" && !f.Complete() {
			o.Warn("the witness is no longer remote: with a token, it must be able to connect to both servers")
		}

		missing := f.Missing()
		if o.ForRole != "" {
			missing = []record.Role{record.Role(o.ForRole)}
		}
		if len(missing) == 0 && f.RemoteWitness() == "" {
			return false, fmt.Errorf("all three members of cluster %s have joined:\n%s\n"+
				"To resume an interrupted join, run the same command again. "+
				"If its token is lost, or to replace a machine: shimctl node replace, shimctl witness replace",
				f.Cluster, progress(f))
		}
		for _, role := range missing {
			t, err := f.Invite(role, authority.Fingerprint(), o.ValidFor, time.Now())
			if err != nil {
				return false, err
			}
			tokens = append(tokens, t)
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	s := nodeSetup{Path: o.Config, cfg: cfg}
	// the service's own user may not start the service, which is running anyway
	if err = s.Own(cfg.DataDir); err == nil && os.Geteuid() == 0 {
		_, err = s.startService(ctx)
	}
	fmt.Fprint(stdout, instructions(f, tokens)) // the tokens can't be shown again
	return err
}
