package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"path/filepath"
	"strings"
	"time"

	"kineshim/enroll/setup"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/process/service"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// UnitName is the systemd unit of the package.
const UnitName = "kineshim.service"

var packaged = setup.Service{Unit: UnitName, DefaultConfig: config.DefaultNodeFile}

// nodeSetup is the configuration of a machine that is about to become a member: an existing file,
// or one that is yet to be written.
type nodeSetup struct {
	join.ConfigFile
	cfg     config.Node
	misread configcheck.Problems
	// inherited means that the file to be written has settings from the other data node.
	inherited bool
	// amended is the text of an existing file with the accept_plain_text that it lacks; otherwise nil.
	amended []byte
}

// name is the configuration's name in errors.
func (s nodeSetup) name() string {
	if s.Text != nil {
		return "the configuration to be written to " + s.Path
	}
	return s.Path
}

// newSetup reads the configuration, or generates one from the command line. by is the running
// command, and shared is YAML with the settings that both data nodes have.
func (o Options) newSetup(by, shared string) (nodeSetup, error) {
	s, err := o.existingSetup()
	if !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	name := o.Name
	if name == "" {
		if _, name, err = join.HostName(); err != nil {
			return s, err
		}
	}
	file := config.NodeFile{By: by, Name: name, DataDir: o.DataDir, Shared: shared, Flags: o.Flags}
	file.Flags.ClientListen = cmp.Or(o.ClientListen, o.defaultClientListen())
	if s.Text, err = file.Text(); err != nil {
		return s, err
	}
	s.cfg, err = config.ParseNode(s.name(), s.Text)
	s.misread, err = configcheck.Parsed(err)
	return s, err
}

// joinSetup is newSetup for join, with the settings of the other data node.
func (o Options) joinSetup(shared string) (nodeSetup, error) {
	shared = needsLine.ReplaceAllString(shared, "")
	s, err := o.newSetup("kineshim join", shared)
	s.inherited = s.Text != nil && shared != ""
	return s, err
}

// existingSetup reads the configuration, to which init and join add at most accept_plain_text.
func (o Options) existingSetup() (s nodeSetup, err error) {
	s.Path = o.Config
	text, err := config.Read(o.Config)
	if err != nil {
		return s, err
	}
	s.cfg, s.amended, err = o.parseExisting(text)
	if s.misread, err = configcheck.Parsed(err); err != nil {
		return s, err
	}
	if err := CheckClientAccess(o.Config, s.cfg); err != nil {
		return s, err
	}
	if err := o.checkFlagsAgree(s.cfg); err != nil {
		return s, err
	}
	changed, err := o.Flags.Apply(&s.cfg)
	for _, c := range changed {
		o.Warn(fmt.Sprintf("--%s is not saved, because %s exists: set %s there", c.Flag, o.Config, c.Key))
	}
	return s, err
}

// loadRunning reads the configuration of an existing cluster, which may have misread values.
func (o Options) loadRunning() (config.Node, error) {
	cfg, err := config.LoadNode(o.Config)
	misread, err := configcheck.Parsed(err)
	misread.Print(o.Warn)
	return cfg, err
}

// checkFlagsAgree returns an error if flags contradict an existing configuration.
func (o Options) checkFlagsAgree(cfg config.Node) error {
	switch {
	case o.Name != "" && o.Name != cfg.Name:
		return fmt.Errorf("%s exists and has node: %s, not %s: change or remove it", o.Config, cfg.Name, o.Name)
	case o.DataDir != config.DefaultNodeDir && filepath.Clean(o.DataDir) != cfg.DataDir:
		return fmt.Errorf("%s exists and has data_dir: %s, not %s: change or remove it", o.Config, cfg.DataDir, o.DataDir)
	case o.Engine != "" && o.Engine != cfg.Engine:
		return fmt.Errorf("%s exists and has engine: %s, not %s: change or remove it", o.Config, cfg.Engine, o.Engine)
	case o.VIP != "" && strings.Join(o.vips(), ",") != vipsOf(cfg):
		return fmt.Errorf("%s exists and won't be changed: add the virtual addresses to `vips` there, or "+
			"remove the file", o.Config)
	}
	return nil
}

// vipsOf returns the configured virtual addresses in the format of --vip.
func vipsOf(cfg config.Node) string {
	var out []string
	for _, v := range cfg.VIPs {
		out = append(out, v.Address)
	}
	return strings.Join(out, ",")
}

// memberAt returns this machine as a member, with the addresses from its configuration, or at the
// host with the default ports.
func (s nodeSetup) memberAt(host string) (member.Peer, error) {
	p := member.Peer{Name: s.cfg.Name, Role: record.Data}
	if m, ok := s.cfg.Members[s.cfg.Name]; ok {
		p.Raft, p.Peer, p.Postgres = m.Raft, m.Peer, m.Postgres
		return p, nil
	}
	var err error
	for _, a := range []struct {
		field *string
		port  int
	}{{&p.Raft, config.DefaultRaftPort}, {&p.Peer, config.DefaultPeerPort}, {&p.Postgres, config.DefaultPostgresPort}} {
		if *a.field, err = join.At(host, a.port); err != nil {
			return p, err
		}
	}
	for _, v := range s.cfg.VIPs {
		if prefix, err := v.Prefix(); err == nil && prefix.Addr().String() == host {
			return p, fmt.Errorf("%s can't be this machine's own address and a virtual one, which moves between the "+
				"servers: use a free address in the network for --vip, and the machine's own address for --advertise", host)
		}
	}
	return p, nil
}

// withMembers returns the setup with these members' addresses, unless it has its own for them.
func (s nodeSetup) withMembers(peers ...member.Peer) nodeSetup {
	members := join.Addresses(peers)
	maps.Copy(members, s.cfg.Members)
	s.cfg.Members = members
	return s
}

// reachableMember is like memberAt, and checks that the other members can reach the addresses.
func (s nodeSetup) reachableMember(ctx context.Context, host string) (member.Peer, error) {
	names := join.LocalNames()
	if _, ok := s.cfg.Members[s.cfg.Name]; ok {
		if err := names.Members(ctx, s.cfg.Name, s.cfg.Members); err != nil {
			return member.Peer{}, fmt.Errorf("%s:\n%w", s.Path, err)
		}
		return s.memberAt(host)
	}
	host, err := names.Advertised(ctx, host, s.virtualAddresses()...)
	if err != nil {
		return member.Peer{}, err
	}
	return s.memberAt(host)
}

func (s nodeSetup) virtualAddresses() (all []netip.Addr) {
	for _, v := range s.cfg.VIPs {
		if p, err := v.Prefix(); err == nil {
			all = append(all, p.Addr())
		}
	}
	return all
}

// postgresMajor returns the major version of the PostgreSQL that this machine would run.
func (s nodeSetup) postgresMajor(ctx context.Context) (int, error) {
	pg, err := s.localPostgres(ctx)
	if err != nil {
		return 0, err
	}
	return pg.MajorVersion(ctx)
}

// localPostgres returns that PostgreSQL, after checking its settings. It starts nothing.
func (s nodeSetup) localPostgres(ctx context.Context) (*pgserver.Server, error) {
	pc := LocalPostgres(s.cfg, postgres.NewSecrets(), slog.New(slog.DiscardHandler))
	pc.Port, pc.Peer = config.DefaultPostgresPort, postgres.HostPort{Host: "127.0.0.1", Port: config.DefaultPostgresPort}
	user, err := service.User(s.cfg.DataDir)
	if err != nil {
		return nil, err
	}
	if user != "" { // the service will run it, not root
		pc.OSUser = user
	}
	pg, err := pgserver.New(pc)
	if err != nil {
		return nil, err
	}
	return pg, pg.CheckSettings(ctx)
}

// ownListeners returns the addresses on which the node listens, except those for the other members.
func (s nodeSetup) ownListeners() []string {
	own := []string{s.cfg.HTTPListen, s.cfg.APIServer.Listen}
	for _, a := range s.cfg.ClientAddresses() {
		own = append(own, a.HostPort)
	}
	return own
}

// startService starts the node's service. It reports whether systemd knows the service.
func (s nodeSetup) startService(ctx context.Context) (known bool, err error) {
	if !packaged.Runs(ctx, s.Path) {
		return false, nil
	}
	if err := service.StartUnit(ctx, packaged.Unit); err != nil {
		return true, fmt.Errorf("%w\nsee journalctl -u kineshim", err)
	}
	return true, nil
}

// start starts the node's service, or prints how to start the node. It reports whether the node
// runs.
func (s nodeSetup) start(ctx context.Context, stdout io.Writer) (bool, error) {
	known, err := s.startService(ctx)
	switch {
	case err != nil:
		return false, err
	case !known:
		fmt.Fprintf(stdout, "Start it: %s\n",
			service.CommandAsOwner(s.cfg.DataDir, "kineshim --config "+s.Path, "net_admin", "net_raw"))
	default:
		fmt.Fprintf(stdout, "%s is running, and starts at boot.\n", packaged.Unit)
	}
	return known, nil
}

// checkNotMember returns an error that describes the cluster if the machine is a member of one
// already, or is creating one.
func checkNotMember(dataDir string) error {
	id, err := member.LoadIdentity(dataDir)
	switch {
	case err == nil:
		var b strings.Builder
		fmt.Fprintf(&b, "%s belongs to cluster %s already, as %s:\n", dataDir, id.ClusterID, id.ServerID)
		for _, p := range id.Peers {
			fmt.Fprintf(&b, "  %-7s %s at %s\n", p.Role, p.ServerID, p.Raft)
		}
		b.WriteString("nothing was changed. To see its state: shimctl status")
		return errors.New(b.String())
	case !errors.Is(err, member.ErrNotEnrolled):
		return err
	}
	f, err := join.Store{Dir: dataDir}.Load()
	switch {
	case err == nil:
		return fmt.Errorf("%s: cluster %s is already being created here:\n%s\nnothing was changed. For new tokens: "+
			"kineshim token. To start over: stop kineshim and remove %s",
			dataDir, f.Cluster, progress(f), dataDir)
	case !errors.Is(err, join.ErrNoBootstrap):
		return err
	}
	return nil
}

// progress lists the members that have joined, and those that are missing, on indented lines.
func progress(f *join.Bootstrap) string {
	return "  " + strings.Join(membersSoFar(f, time.Now()), "\n  ")
}

// membersSoFar has a text for each member of a cluster that is being created.
func membersSoFar(f *join.Bootstrap, now time.Time) []string {
	all := []string{fmt.Sprintf("%s, the first node, at %s", f.Founder.Name, join.HostOf(f.Founder.Raft))}
	for _, i := range f.Invitations {
		expires := "expires"
		if now.After(i.Expires) {
			expires = "expired"
		}
		if g := i.Joiner; g != nil && g.Remote() {
			all = append(all, fmt.Sprintf("the remote witness at %s joins once both servers are running", g.Raft))
		} else if g != nil {
			all = append(all, fmt.Sprintf("%s, the %s, at %s", g.Name, join.Words(g.Role), join.HostOf(g.Raft)))
		} else {
			all = append(all, fmt.Sprintf("the %s has not joined, and its token %s on %s", join.Words(i.Role),
				expires, i.Expires.UTC().Format("2006-01-02 15:04 UTC")))
		}
	}
	return all
}
