package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"kineshim/doctor/access"
	"kineshim/doctor/finding"
	"kineshim/doctor/kubecheck"
	"kineshim/doctor/longhorn"
	"kineshim/doctor/podnetwork"
	"kineshim/doctor/probe"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/process/service"
	"kineshim/proto"
	"kineshim/raftwitness/join"
	"kineshim/vip"
)

// ErrNotRunning means that kineshim isn't listening on its socket.
var ErrNotRunning = errors.New("kineshim is not running")

const (
	// askTimeout limits the requests to systemd and kineshim, whose responses the checks need.
	askTimeout = 3 * time.Second
	// checkTimeout limits the checks. The longest one waits for a member five times.
	checkTimeout = 10 * time.Second
)

// Probes are the checks' access to the machine.
type Probes struct {
	Files     access.Files
	Users     access.Users
	Systemd   probe.Systemd
	Network   probe.Network
	Clock     probe.Clock
	Disk      probe.Disk
	Postgres  probe.Postgres
	Host      vip.Host
	Ports     probe.Ports
	Claimants FindClaimants
	StatusOf  StatusOf
	KeysOf    kubecheck.KeysOf
	// Root is the directory below which k3s's and k0s's files are; "" is /.
	Root string
	// Version is the version of the running program.
	Version string
	Now     func() time.Time
}

// Local returns the probes of this machine, without StatusOf and Version. close releases their
// resources.
func Local() (p Probes, close func()) {
	kernel := &vip.Kernel{}
	return Probes{
		Files: access.LocalFiles{}, Users: access.LocalUsers{}, Systemd: probe.Systemctl{}, Network: probe.LocalNetwork{},
		Clock: probe.KernelClock{}, Disk: probe.LocalDisk{},
		Postgres: probe.LocalPostgres{Etc: probe.DebianClusters}, Host: kernel, Ports: probe.LocalPorts{}, Now: time.Now,
		Claimants: kernel.Claimants,
	}, kernel.Close
}

func (p Probes) root() string { return cmp.Or(p.Root, "/") }

// node is what the checks know about this node. It doesn't change while they run.
type node struct {
	path       string
	cfg        config.Node
	now        time.Time
	enrollment enrollment
	self       member
	others     []member
	unit       probe.Unit
	user       serviceUser
	// running means that a kineshim with this configuration runs, or its unit does. status is its
	// response; nil if there is none.
	running bool
	status  *proto.StatusResponse
	// kubernetes has Kubernetes' units. unitErr and statusErr are why the units or the status aren't known.
	kubernetes         map[string]probe.Unit
	unitErr, statusErr error
	// storedSettings are the findings about the cluster settings.
	storedSettings health.Report
}

// kubeServer returns what the checks of k3s and k0s need.
func (n *node) kubeServer(p Probes) kubecheck.Server {
	return kubecheck.Server{Config: n.cfg, Root: p.root(), Serving: n.status.GetServing(), KeysOf: p.KeysOf}
}

// check is one group of checks, or several that use the same facts.
type check struct {
	name string
	run  func(context.Context) health.Report
}

// Run runs all checks for the node with the configuration at path. It takes little more than ten
// seconds at most. An invalid configuration is reported without further checks.
func Run(ctx context.Context, path string, p Probes) finding.Report {
	n, mistakes := inspect(ctx, path, p)
	if mistakes != nil {
		return unusable(n.cfg.Name, mistakes)
	}
	k, k3s := n.kubeServer(p), n.kubernetes[kubecheck.K3sUnit]
	r := finding.Report{Node: n.cfg.Name, Other: otherData(n.others).name}
	if n.enrollment.id != nil {
		r.Cluster = n.enrollment.id.ClusterID
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	all := slices.Concat(runAll(ctx, []check{
		{configCheck, func(context.Context) health.Report { return n.checkConfig(path, p.Files) }},
		{configCheck, func(ctx context.Context) health.Report { return n.checkValues(ctx, p.Ports) }},
		{configCheck, func(context.Context) health.Report { return n.storedSettings }},
		{enrollmentCheck, func(context.Context) health.Report { return n.checkEnrollment(p.Files) }},
		{portsCheck, func(ctx context.Context) health.Report { return n.checkNetwork(ctx, p) }},
		{conflictsCheck, func(ctx context.Context) health.Report { return n.checkAddressConflicts(ctx, p.Claimants) }},
		{diskCheck, func(ctx context.Context) health.Report { return n.checkDisk(ctx, p.Disk) }},
		{postgresCheck, func(ctx context.Context) health.Report {
			return n.checkPostgres(ctx, p.Postgres, p.Files, p.Users)
		}},
		{vipCheck, func(ctx context.Context) health.Report { return n.checkVIPs(ctx, p.Host) }},
		{vipCheck, func(context.Context) health.Report { return k.CheckNodeIP(k3s, kubecheck.K3sConfig) }},
		{kubecheck.DatastoreCheck, func(context.Context) health.Report {
			return k.CheckDatastore(k3s, kubecheck.K3sConfig, kubecheck.K3sEtcd)
		}},
		{kubecheck.DatastoreCheck, k.CheckK3sData},
		{kubecheck.DatastoreCheck, func(context.Context) health.Report { return k.CheckK3sEndpoints() }},
		{kubecheck.DatastoreCheck, func(context.Context) health.Report { return k.CheckK3sSettings() }},
		{kubecheck.DatastoreCheck, k.CheckK3sMistakes},
		{kubecheck.DatastoreCheck, func(context.Context) health.Report { return k.CheckK3sHost() }},
		{expiryCheck, func(context.Context) health.Report { return n.checkExpiry(p.root()) }},
		{kubecheck.K0sCheck, func(ctx context.Context) health.Report { return k.CheckK0s(ctx, p.Users) }},
		{kubecheck.AddonsCheck, k.CheckAddons},
		{kubecheck.AddonsCheck, k.CheckClientAddress},
		{podnetwork.CheckName, func(ctx context.Context) health.Report {
			return podnetwork.Check(ctx, p.root(), n.status.Member(r.Other).GetReachable())
		}},
		{longhorn.CheckName, func(ctx context.Context) health.Report { return longhorn.Check(ctx, p.root()) }},
		{fenceCheck, func(ctx context.Context) health.Report { return n.checkSwitches(ctx, p.Files) }},
		{bindCheck, func(context.Context) health.Report { return n.checkOwnPorts(p.Ports) }},
		{systemdCheck, func(context.Context) health.Report { return n.checkSystemd(n.kubernetes, n.unitErr) }},
		{rebootsCheck, func(ctx context.Context) health.Report { return checkReboots(ctx, p.root()) }},
		{backupCheck, func(context.Context) health.Report { return n.checkBackup() }},
		{backupCheck, func(context.Context) health.Report { return n.checkHostFiles(p.root()) }},
		{daemonCheck, func(context.Context) health.Report { return n.checkDaemon(n.statusErr, p.Version) }},
	})...)

	// The daemon also has what Feed has found here earlier. Unlike that, fresh findings have no subject.
	r.Findings = all.Where(func(c health.Condition) bool {
		isFromFeed := c.Subject == r.Node && healthcode.Lookup(c.Code).Unit == healthcode.ChecksUnit
		return !isFromFeed || !all.Get(c.Code, "").Fails()
	})
	return r
}

// inspect gathers what the checks need. If the configuration has mistakes, it stops there.
func inspect(ctx context.Context, path string, p Probes) (n *node, mistakes health.Report) {
	n = &node{path: path}
	if n.cfg, mistakes = loadConfig(path); mistakes != nil {
		return n, mistakes
	}
	n.now = p.Now()
	n.enrollment = loadEnrollment(n.cfg.DataDir)
	if err := complete(&n.cfg, n.enrollment.id); err != nil {
		return n, evaluateConfig(path, err)
	}
	n.storedSettings = n.applyClusterSettings()
	n.self, n.others = membersOf(n.cfg, n.enrollment.id)
	n.kubernetes, n.unitErr, n.statusErr = n.ask(ctx, p)
	n.user = findServiceUser(n.unit, n.cfg.DataDir, p.Files, p.Users)
	return n, nil
}

// unusable is the report for an invalid configuration.
func unusable(name string, mistakes health.Report) finding.Report {
	f := finding.Group{Check: configCheck, All: mistakes}
	f.Unsure("fix it first, and run this again",
		"nothing else was checked, because the other checks need the configuration")
	return finding.Report{Node: name, Findings: f.All}
}

// ask requests what the checks need, concurrently.
func (n *node) ask(ctx context.Context, p Probes) (kubernetes map[string]probe.Unit, unitErr, statusErr error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var asked sync.WaitGroup
	asked.Go(func() {
		kubernetes = map[string]probe.Unit{}
		n.unit, unitErr = p.Systemd.Show(ctx, ourUnit)
		for _, name := range service.KubernetesUnits {
			if unitErr == nil {
				kubernetes[name], unitErr = p.Systemd.Show(ctx, name)
			}
		}
	})
	asked.Go(func() { n.status, statusErr = p.StatusOf(ctx, n.cfg.ControlSocket) })
	asked.Wait()
	n.running = n.unit.Running() || !errors.Is(statusErr, ErrNotRunning)
	return kubernetes, unitErr, statusErr
}

// checkNetwork runs the checks that connect to the other members.
func (n *node) checkNetwork(ctx context.Context, p Probes) health.Report {
	all := n.reachAll(ctx, p.Network)
	found := append(n.checkMemberAddresses(ctx), n.checkPorts(all)...)
	found = append(found, n.checkTrips(all)...)
	return append(found, n.checkClocks(p.Clock, all)...)
}

// checkMemberAddresses finds addresses that resolve to the local machine everywhere, such as a
// host's own name on Debian.
func (n *node) checkMemberAddresses(ctx context.Context) health.Report {
	f := finding.Group{Check: portsCheck}
	if err := join.LocalNames().Members(ctx, n.cfg.Name, n.cfg.Members); err != nil {
		f.Fail(healthcode.ConfigInvalid,
			"getent hosts NAME shows a name's address; then fix `members` in "+n.path+", on both data nodes\n"+
				"if the file has no `members`, because the addresses come from enrollment: add it with the correct addresses",
			"%s", strings.TrimSpace(err.Error()))
	}
	return f.All
}

// runAll runs the checks concurrently and returns their findings. A check that outlives ctx is
// blocked in the kernel, usually on a disk. It isn't waited for and runs until the process exits.
func runAll(ctx context.Context, checks []check) []health.Report {
	results := make([]chan health.Report, len(checks))
	for i, c := range checks {
		results[i] = make(chan health.Report, 1)
		go func() { results[i] <- c.run(ctx) }()
	}
	var all []health.Report
	for i, c := range checks {
		all = append(all, wait(ctx, c, results[i]))
	}
	return all
}

// hungCheckGrace is how long a check can take to return after its context is canceled.
const hungCheckGrace = time.Second

func wait(ctx context.Context, c check, result <-chan health.Report) health.Report {
	select {
	case found := <-result:
		return found
	case <-ctx.Done():
	}
	t := time.NewTimer(hungCheckGrace)
	defer t.Stop()
	select {
	case found := <-result:
		return found
	case <-t.C:
		return c.timedOut()
	}
}

func (c check) timedOut() health.Report {
	const retry = "uptime shows the load; if it is high, run this again later"
	f := finding.Group{Check: c.name}
	if c.name == bindCheck { // it uses no disk
		f.Unsure(retry, "not checked within %v: the machine is busy", checkTimeout)
		return f.All
	}
	f.Unsure(retry+"\notherwise: dmesg; is a disk broken, or a network file system unavailable?",
		"timeout after %v: the machine is overloaded, or a system call is hung", checkTimeout)
	f.All[0].Impact = finding.Broken
	return f.All
}
