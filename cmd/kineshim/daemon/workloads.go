package daemon

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/backup/recovery"
	"kineshim/failover/control"
	"kineshim/failover/report"
	"kineshim/internal/config"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/process/service"
	"kineshim/k3s/k3ssetup"
	pb "kineshim/proto"
	"kineshim/raftwitness/transport"
	"kineshim/volumes"
	"kineshim/workloads"
)

func (n *node) isRehearsal() bool {
	rehearsal, err := k3ssetup.IsRehearsal(n.cfg.DataDir)
	if err != nil { // the datastore doesn't depend on that file
		n.log.Warn("can't find out whether this cluster is a rehearsal", "error", err)
	}
	return rehearsal
}

// createWorkloads creates the manager of pods, which the control API and the monitor need.
func (n *node) createWorkloads(context.Context) (stop func() error, err error) {
	n.workloads = workloads.New(workloads.Config{
		Self: n.cfg.Name, Other: n.cfg.Other(), DataDir: n.cfg.DataDir, Log: n.log,
		Settings: func() config.Workloads { return n.config.Current().Workloads },
		Standing: n.standing, Addresses: n.ownAddresses, Datastore: etcdserverpb.NewKVClient(n.endpoint.OwnConn()),
		RunDir: os.Getenv("RUNTIME_DIRECTORY"), BootID: os.Getenv("BOOT_ID"), Armed: n.armed, TakeOver: n.takeOver,
		Ping: asPing(n.raft.SideChannel().PingPeer), WitnessPing: asPing(n.raft.SideChannel().AskWitnessAboutPeer),
		Catalog: n.volumeCatalog, Rehearsal: n.isRehearsal(), K3sIsStarting: k3sIsStarting,
	})
	n.observed.Workloads = n.workloads
	return nil, nil
}

// k3sIsStarting is false without systemd, and for a k3s that has already crashed since it was started.
func k3sIsStarting(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	unit, err := service.ShowUnit(ctx, "k3s.service", "ActiveState", "NRestarts")
	return err == nil && unit["ActiveState"] == "activating" && unit["NRestarts"] == "0"
}

func (n *node) wakeVolumesJob(ctx context.Context) {
	kv := etcdserverpb.NewKVClient(n.endpoint.OwnConn())
	volumes.Waker{KV: kv, Self: n.cfg.Name, RunDir: os.Getenv("RUNTIME_DIRECTORY"), Log: n.log}.Run(ctx)
}

func (n *node) volumeCatalog(ctx context.Context) (workloads.Catalog, error) {
	kv := etcdserverpb.NewKVClient(n.endpoint.OwnConn())
	journals, err := volumes.LoadJournals(ctx, kv)
	if err != nil {
		return nil, err
	}
	stored, err := volumes.LoadCatalog(ctx, kv)

	catalog := workloads.Catalog{}
	for uid, entry := range stored {
		catalog[uid] = catalogEntry(entry)
	}
	for uid, j := range journals {
		e := catalog[uid]
		e.Move = unfinishedMove(j, stored[uid].Source)
		catalog[uid] = e
	}
	return catalog, err
}

// unfinishedMove returns the zero value for another operation's journal.
func unfinishedMove(j volumes.Journal, source volumes.Source) workloads.VolumeMove {
	if j.Operation != volumes.Move {
		return workloads.VolumeMove{}
	}
	return workloads.VolumeMove{
		From: j.From, To: j.Target.Server, Holder: cmp.Or(source.Server, j.From), Dead: !j.Running(time.Now()),
	}
}

func catalogEntry(stored volumes.Entry) workloads.CatalogEntry {
	e := workloads.CatalogEntry{Unused: !stored.UnusedAt.IsZero()}
	if stored.Last != nil {
		e.BackupAt = stored.Last.Time
	}

	// A move loses nothing, and neither does the release of a directory on the same server.
	origin := stored.Origin
	leftFiles := origin.Operation == volumes.Release && origin.From != stored.Source.Server
	if origin.Operation == volumes.Restore || leftFiles {
		e.Restore = healthcode.Restore{Claim: stored.Ref(), At: origin.At, BackupAt: origin.BackupTime, Released: leftFiles}
	}

	if origin.Operation == volumes.Move {
		e.Move = workloads.VolumeMove{From: origin.From, To: stored.Source.Server, Holder: stored.Source.Server,
			ReadyBy: origin.At.Add(volumes.ReadyTimeout), WasReady: origin.ReadyPods > 0}
	}
	return e
}

func asPing(test func() transport.Sighting) workloads.Ping {
	return func() (heard, silent bool) {
		s := test()
		return s == transport.Heard, s == transport.Silent
	}
}

func (n *node) standing() workloads.Standing {
	rec, _ := n.raft.Record()
	s := workloads.Standing{Primary: n.agent.Gate.Admits(), Majority: n.raft.LeaseLeft() > 0, Paused: rec.Paused}
	if len(n.vips.States()) > 0 {
		s.AddressOn = rec.Primary
	}

	peer := n.agent.State().Peer
	s.PeerStopping, s.PeerInstance = peer.Last.GetLeaving(), peer.Last.GetInstance()
	if n.agent.PeerReachable() {
		s.PeerHeard = peer.At
	}
	return s
}

func (n *node) armed() bool {
	v := n.agent.View()
	return v.Requests.UpgradeTo == 0 && !recovery.Restoring(n.cfg.DataDir) && v.In.PeerFitterBecause() == "" &&
		report.Status(n.agent.Node, v).GetArmed()
}

func (n *node) takeOver(ctx context.Context, why string) error {
	r, err := control.Server{Node: n.agent.Node}.Promote(ctx,
		&pb.PromoteRequest{Node: n.cfg.Name, Why: why, Operator: "kineshim"})
	if err == nil && !r.GetDone() {
		err = errors.New(r.GetReason())
	}
	return err
}

// ownAddresses leaves out the virtual addresses, which the other server has at times.
func (n *node) ownAddresses() (own []string, err error) {
	all, err := net.InterfaceAddrs()
	for _, a := range all {
		if network, ok := a.(*net.IPNet); ok {
			own = append(own, network.IP.String())
		}
	}
	for _, v := range n.vips.States() {
		own = slices.DeleteFunc(own, func(a string) bool { return a == v.Address })
	}
	return own, err
}
