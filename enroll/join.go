package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"kineshim/enroll/setup"
	"kineshim/internal/bytesize"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/record"
	pb "kineshim/proto"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// Join joins a cluster with an enrolment file or, without one, with a token from stdin.
func (o Options) Join(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	o.Warn = withoutRepeats(o.Warn)
	if o.Enrolment != "" {
		return o.joinWithFile(ctx, stdout)
	}
	s, err := o.joinSetup("")
	if err == nil {
		err = o.validate(ctx, s)
	}
	if err != nil {
		return err
	}
	o.warnOfSetup(ctx, s.cfg)
	if o.Check {
		return setup.PrintValid(stdout)
	}
	t, err := setup.ReadToken(stdin, stdout, record.Data)
	if err != nil {
		return err
	}
	if err := s.checkNotIssuer(ctx, t); err != nil {
		return err
	}
	if t.Replaces != "" {
		if o.Name, err = setup.ReplacedName(t, o.Name, s.cfg.Name, s.ConfigFile); err != nil {
			return err
		}
		if s.Text != nil {
			if s, err = o.joinSetup(""); err != nil {
				return err
			}
		}
	}
	return o.joinWithToken(ctx, t, s, stdout)
}

// joinWithFile joins with a file from kineshim init or shimctl node replace.
func (o Options) joinWithFile(ctx context.Context, stdout io.Writer) error {
	e, err := member.ReadEnrolment(o.Enrolment)
	if err != nil {
		return err
	}
	if _, err := os.Stat(o.Config); errors.Is(err, fs.ErrNotExist) && o.Name == "" {
		o.Name = e.Identity.Name
	}
	s, err := o.joinSetup(e.Settings)
	if err != nil {
		return err
	}
	if err := o.validate(ctx, s); err != nil {
		return err
	}
	o.warnOfPackages(ctx, s.cfg, parseNeeds(e.Settings))
	o.warnOfSetup(ctx, s.withMembers(e.Identity.Peers...).cfg)
	if o.Check {
		return setup.PrintValid(stdout)
	}
	if err := s.saveAmended(stdout); err != nil {
		return err
	}
	if err := o.applyEnrolment(s.cfg, o.Enrolment, e, stdout); err != nil {
		return err
	}
	if err := (join.Client{Dir: s.cfg.DataDir}).Forget(); err != nil { // left from an interrupted join with a token
		return err
	}
	if err := s.Save(s.cfg.DataDir); err != nil {
		return err
	}
	if err := o.prepareK3s(s.cfg); err != nil {
		return err
	}
	o.printFirewall(ctx, s.withMembers(e.Identity.Peers...).cfg, stdout)
	fmt.Fprint(stdout, replacementSteps(e.Identity))
	o.finishK3s(ctx, s.cfg, stdout)
	o.printPlainTextNotice(s, stdout)
	if err := s.Own(s.cfg.DataDir); err != nil {
		return err
	}

	printRemainingSteps(ctx, s.cfg.ControlSocket, stdout)
	return nil
}

// joinWithToken makes this machine a data node of the token's cluster, and waits until failover is
// armed. It can be repeated after any interruption.
func (o Options) joinWithToken(ctx context.Context, t join.Token, s nodeSetup, stdout io.Writer) error {
	id, err := member.LoadIdentity(s.cfg.DataDir)
	switch {
	case err == nil && id.ClusterID == t.Cluster && t.Renews(s.cfg.DataDir),
		errors.Is(err, member.ErrNotEnrolled) && t.Replaces != "" && foundedHere(s.cfg.DataDir, t.Cluster):
		id, s, err = o.requestEnrolment(ctx, t, s, stdout)
	case errors.Is(err, member.ErrNotEnrolled):
		if err = checkNotMember(s.cfg.DataDir); err == nil { // it may be creating another cluster
			id, s, err = o.requestEnrolment(ctx, t, s, stdout)
		}
	case err == nil && id.ClusterID != t.Cluster:
		err = checkNotMember(s.cfg.DataDir)
	case err == nil:
		fmt.Fprintf(stdout, "This machine is %s of cluster %s already.\n", id.ServerID, id.ClusterID)
		if s.Text != nil && !o.DryRun {
			return o.restoreConfig(id, stdout)
		}
		o.printJoinFirewall(ctx, s.withMembers(id.Peers...).cfg, stdout)
	}
	if err != nil || o.DryRun {
		return err
	}
	if err := o.prepareK3s(s.cfg); err != nil {
		return err
	}
	if err := s.Own(s.cfg.DataDir); err != nil {
		return err
	}

	err = s.startAndAwaitArmed(ctx, stdout)
	fmt.Fprint(stdout, replacementSteps(id))
	o.finishK3s(ctx, s.cfg, stdout) // only now, so that it isn't lost above the progress of a clone
	o.printPlainTextNotice(s, stdout)
	if err == nil {
		printRemainingSteps(ctx, s.cfg.ControlSocket, stdout)
	}
	return err
}

func (s nodeSetup) startAndAwaitArmed(ctx context.Context, stdout io.Writer) error {
	started, err := s.start(ctx, stdout)
	if err != nil {
		return fmt.Errorf("%w. Fix that, then run this command again", err)
	}
	if !started {
		return nil
	}
	return awaitStage(ctx, s.cfg.ControlSocket, lacksOnlyWitness, stdout)
}

// restoreConfig writes the configuration of a member that has lost it, for example because the
// system was reinstalled. It doesn't start the node, which could become the primary without the
// settings that both nodes share.
func (o Options) restoreConfig(id member.Identity, stdout io.Writer) error {
	o.Name = id.Name
	s, err := o.joinSetup("")
	if err == nil {
		err = s.Save(s.cfg.DataDir)
	}
	if err == nil {
		err = s.Own(s.cfg.DataDir)
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(stdout, "%s was missing, and has been created. It lacks the settings that both data nodes share, "+
		"such as vips: copy them from the other node's file, then run this command again.\n", s.Path)
	if _, err := clientcerts.In(o.DataDir).Validity(); err != nil && s.cfg.IssuesCertificates() {
		fmt.Fprintln(stdout, "It requires client certificates, but this server has issued none so far. To keep its "+
			"clients as they are, also copy accept_plain_text, client_listen and client_tls.")
	}
	return nil
}

// requestEnrolment requests an enrolment from the founding node, and stores it.
func (o Options) requestEnrolment(ctx context.Context, t join.Token, s nodeSetup,
	stdout io.Writer) (id member.Identity, _ nodeSetup, err error) {
	v, err := s.newClient(ctx, t, stdout)
	if err != nil {
		return id, s, err
	}
	v.SetAddresses = func(q *join.Request, local net.IP) error { return o.setAddresses(s, q, local) }
	if t.Replaces != "" {
		v.SetAddresses = func(q *join.Request, _ net.IP) error { return o.completeReplacement(ctx, s, q) }
	}
	if o.DryRun {
		return id, s, o.printJoinPlan(ctx, v, s, stdout)
	}
	if err := s.saveAmended(stdout); err != nil {
		return id, s, err
	}

	v.Admitted = func(a join.Answer, q join.Request) {
		if expected, err := o.expectedSetup(s, t, a, q); err == nil { // the error recurs below
			o.warnOfSetup(ctx, expected.cfg)
			o.printJoinFirewall(ctx, expected.cfg, stdout)
		}
	}
	e, a, err := v.Join(ctx)
	if err != nil {
		return id, s, err
	}
	if t.Replaces != "" {
		if err := s.retirePredecessor(ctx, e.Identity, stdout); err != nil {
			return id, s, err
		}
	}
	if s.Text != nil { // now the shared settings are known
		if s, err = o.joinSetup(a.Settings); err != nil {
			return id, s, err
		}
	}
	if err := join.CompleteMembers(&s.cfg, e.Identity); err != nil {
		return id, s, err
	}
	if err := CheckIdentity(s.cfg, e.Identity); err != nil {
		return id, s, err
	}
	o.warnOfPackages(ctx, s.cfg, parseNeeds(a.Settings))
	o.warnOfSetup(ctx, s.cfg)
	if s.inherited { // the rest was validated before the token was used
		append(s.misread, ValidateQuickly(s.cfg)...).Print(o.Warn)
	}
	if err := s.Save(s.cfg.DataDir); err != nil {
		return id, s, err
	}
	if err := o.saveEnrolment(s.cfg.DataDir, e); err != nil {
		return id, s, err
	}
	fmt.Fprintf(stdout, "joined cluster %s as %s\n", e.Identity.ClusterID, e.Identity.ServerID)
	setup.PrintAddress(stdout, e.Identity)
	return e.Identity, s, v.Finish()
}

// newClient returns a client that offers this machine's default PostgreSQL, or else the cluster's
// version. The choice isn't stored: the node selects the version of the data that it clones.
func (s nodeSetup) newClient(ctx context.Context, t join.Token, stdout io.Writer) (join.Client, error) {
	v, err := setup.NewClient(t, s.cfg.Name, s.cfg.DataDir, stdout)
	if err != nil {
		return v, err
	}
	pg, err := s.localPostgres(ctx)
	if err != nil {
		return v, err
	}

	v.FindPostgres = func(major int) (join.Build, error) {
		dir, err := pg.ProgramsOf(ctx, major)
		if err != nil {
			return join.Build{}, err
		}
		return PostgresBuild(ctx, pg, dir), nil
	}
	v.Request.Build = PostgresBuild(ctx, pg, pg.Runner.BinDir())
	v.Request.PostgresMajor, err = pg.MajorVersion(ctx)
	return v, err
}

// expectedSetup returns the setup as far as it is known before the enrollment: with the shared
// settings, this machine's addresses, and the host of the other server.
func (o Options) expectedSetup(s nodeSetup, t join.Token, a join.Answer, q join.Request) (_ nodeSetup, err error) {
	if s.Text != nil {
		if s, err = o.joinSetup(a.Settings); err != nil {
			return s, err
		}
	}

	self := member.Peer{Name: q.Name, Role: record.Data,
		Raft: q.Raft, Peer: q.Peer, Postgres: q.Postgres}
	other := self.OnHost(join.HostOf(t.Addresses[0]))
	other.Name = a.Founder
	return s.withMembers(self, other), nil
}

// setAddresses puts the addresses into the request at which the other members can reach this
// machine.
func (o Options) setAddresses(s nodeSetup, q *join.Request, local net.IP) error {
	host := o.Advertise
	if host == "" {
		host = local.String()
	}
	place := s.reachableMember
	if local.IsLoopback() { // all members are on this machine
		place = func(_ context.Context, host string) (member.Peer, error) { return s.memberAt(host) }
	}
	p, err := place(context.Background(), host)
	if err != nil {
		return err
	}
	q.Raft, q.Peer, q.Postgres = p.Raft, p.Peer, p.Postgres
	return join.CanListen(append(s.ownListeners(), p.Raft, p.Peer, p.Postgres)...)
}

// printJoinPlan checks the request with the founding node, and prints what a join would do.
func (o Options) printJoinPlan(ctx context.Context, v join.Client, s nodeSetup, stdout io.Writer) error {
	a, q, err := v.Check(ctx)
	if err == nil {
		s, err = o.expectedSetup(s, v.Token, a, q)
	}
	if err != nil {
		return err
	}
	o.warnOfPackages(ctx, s.cfg, parseNeeds(a.Settings))
	o.warnOfSetup(ctx, s.cfg)
	fmt.Fprintf(stdout, "Nothing has changed. %s would accept this machine in cluster %s. kineshim join would:\n",
		a.Founder, v.Token.Cluster)
	s.printConfigPlan(stdout)
	fmt.Fprintf(stdout, "  join as %s, Raft %s, peer %s, PostgreSQL %d at %s\n",
		q.Name, q.Raft, q.Peer, q.PostgresMajor, q.Postgres)
	fmt.Fprintf(stdout, "  keep its identity, its certificates and its data in %s\n"+
		"  clone %s's database, and wait until automatic failover is armed\n", s.cfg.DataDir, a.Founder)
	o.printJoinFirewall(ctx, s.cfg, stdout)
	return nil
}

const (
	// armedPoll is the interval of progress checks after a join.
	armedPoll = time.Second
	// statusTimeout limits one status request.
	statusTimeout = 3 * time.Second
)

// joinStage is how far the cluster has come after a join.
type joinStage int

const (
	inProgress joinStage = iota
	// lacksOnlyWitness means that an operator must now enroll the remote witness.
	lacksOnlyWitness
	armed
)

// awaitStage prints the node's progress until it has reached the goal, or a later stage. An
// interruption doesn't affect the node.
func awaitStage(ctx context.Context, socket string, goal joinStage, stdout io.Writer) error {
	conn, err := dialControl(socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	control, last := pb.NewControlClient(conn), ""
	for {
		line, stage := joinProgress(ctx, control)
		if line != last {
			fmt.Fprintln(stdout, line)
			last = line
		}
		if stage >= goal {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.New("interrupted; the node continues in the background. To see its progress: shimctl status")
		case <-time.After(armedPoll):
		}
	}
}

// joinProgress returns the cluster's state in one line, or the final message.
func joinProgress(ctx context.Context, control pb.ControlClient) (line string, _ joinStage) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	st, err := control.Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return "waiting for the node to start", inProgress
	}
	if st.GetArmed() {
		return ownWarnings(st) + "Automatic failover is armed.", armed
	}
	if address, awaited := awaitedWitness(st); awaited {
		next := strings.TrimSuffix(pipeInstructions(address), "\n")
		return ownWarnings(st) + "Both servers are running. The witness has not joined yet.\n" + next, lacksOnlyWitness
	}
	for _, n := range st.GetNodes() {
		if p := n.GetState().GetProgress(); n.GetName() == st.GetNode() && p.GetWhat() != "" {
			return progressLine(p), inProgress
		}
	}
	if st.GetPrimary() == "" && st.GetLeader() == "" && st.Member(st.OtherData(st.GetNode())).GetState() == nil {
		return "waiting for contact with the other server: if this persists, see shimctl status", inProgress
	}
	return "not armed yet: " + strings.Join(st.GetNotArmed(), "; "), inProgress
}

// joinChecks are about what a new server may lack. Others fail until its k3s has started.
var joinChecks = []health.Code{healthcode.SettingsUnapplied, healthcode.RestartNeeded, healthcode.PackageMissing}

// ownWarnings returns a line for each cause and remedy of what is wrong with this server.
func ownWarnings(st *pb.StatusResponse) string {
	var b strings.Builder
	for _, c := range st.GetConditions() {
		if c.GetSubject() != st.GetNode() || health.Status(c.GetStatus()) != health.Failing ||
			!slices.Contains(joinChecks, health.Code(c.GetCode())) {
			continue
		}
		for _, detail := range c.GetDetails() {
			fmt.Fprintln(&b, "warning:", detail)
		}
		for _, step := range c.GetRemedy() {
			fmt.Fprintln(&b, "do:", step)
		}
	}
	return b.String()
}

// progressLine describes the progress of a clone or another long operation.
func progressLine(p *pb.Progress) string {
	line := p.GetWhat()
	if total := p.GetTotalBytes(); total > 0 {
		line += fmt.Sprintf(" %d %%, %s of %s", 100*p.GetDoneBytes()/total,
			bytesize.Format(p.GetDoneBytes()), bytesize.Format(total))
	}
	if p.GetStep() != "" {
		line += ": " + p.GetStep()
	}
	return line
}
