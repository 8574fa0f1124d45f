package observe

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/alarm"
	"kineshim/internal/config"
	"kineshim/internal/monitor"
	"kineshim/internal/pki"
	"kineshim/node/members"
	pb "kineshim/proto"
	"kineshim/raftwitness/member"
)

// Alarms is a data node's notifier. It exists before the voter, which passes it other members'
// queries. It also exists if no alarms are configured, because the witness may have some.
type Alarms struct {
	*alarm.Service
	log  *slog.Logger
	node atomic.Pointer[Node] // nil until Watch is called
}

// NewAlarms creates the notifier and starts nothing.
func NewAlarms(cfg config.Node, id member.Identity, log *slog.Logger) *Alarms {
	a := &Alarms{log: log}
	a.Service = alarm.NewService(alarm.Config{
		Settings: cfg.Alarms, Self: id.Self().Member, Cluster: id.ClusterID,
		File: filepath.Join(cfg.DataDir, "alarms.json"), See: a.view, Ask: a.askOthers, Log: log,
		Heartbeat: alarm.NewHeartbeat(cfg.Alarms, a.datastoreAvailable, log),
	})
	return a
}

// Watch sends alarms and heartbeats about n until ctx is canceled.
func (a *Alarms) Watch(ctx context.Context, n *Node) {
	a.node.Store(n)
	a.Run(ctx)
}

// Apply switches to other settings.
func (a *Alarms) Apply(settings config.Alarms) {
	a.Configure(settings, alarm.NewHeartbeat(settings, a.datastoreAvailable, a.log))
}

// datastoreAvailable reports whether this node knows that clients can read and write.
func (a *Alarms) datastoreAvailable() bool {
	v, ok := a.view(context.Background())
	return ok && v.Cluster.Available()
}

func (a *Alarms) askOthers() []alarm.Other {
	if n := a.node.Load(); n != nil {
		return members.AskAlarms(n.Voter)
	}
	return nil
}

// staleStatus is the age at which the agent's last status is ignored, because the agent must be
// hung.
const staleStatus = 10 * time.Second

// view returns the state that alarms are based on; false if it is unknown.
func (a *Alarms) view(context.Context) (alarm.View, bool) {
	n := a.node.Load()
	if n == nil || n.Stopping() {
		return alarm.View{}, false
	}
	m := n.Agent.Metrics()
	if m == nil || time.Since(m.At) > staleStatus {
		return alarm.View{}, false
	}
	rec, _ := n.Voter.Record()
	v := alarm.View{Record: rec, Certificate: expiringCertificate(n.Config.Name, n.certificateValidity(), time.Now())}
	if i := slices.IndexFunc(m.Status.GetNodes(), (*pb.NodeStatus).GetSelf); i >= 0 {
		v.Disk, v.LostWrites = diskTrouble(m.Status.GetNodes()[i]), lostWrites(m.Status.GetNodes()[i])
		v.Data = dataForAlarms(m.Status, m.Status.GetNodes()[i])
	}
	v.Workloads = n.Workloads.Problem()
	if v.Out = n.Voter.Void() != nil; !v.Out {
		v.Cluster, v.Backup = clusterForAlarms(m.Status), backupAlarm(n.Backup.Status())
	}
	return v, true
}

func clusterForAlarms(st *pb.StatusResponse) *alarm.Cluster {
	texts := alarm.Facts{Headline: st.Headline(), Why: st.Reasons(), Do: st.Advice()}
	return &alarm.Cluster{Serving: st.GetServing(), Armed: st.GetArmed(), Stalled: stalledWrites(st) != "", Facts: texts}
}

// diskTrouble returns what is wrong with the node's disk; nil if nothing is.
func diskTrouble(self *pb.NodeStatus) *alarm.Facts {
	s := self.GetState()
	if !s.GetDiskFailing() && !s.GetDiskLow() && !s.GetDiskFull() {
		return nil
	}
	f := alarm.Facts{Headline: alarm.DiskHeadline(self.GetName(), !s.GetDiskFailing()), Do: []string{self.Advice()}}
	if s.GetDiskTrouble() != "" {
		f.Why = []string{s.GetDiskTrouble()}
	}
	return &f
}

// dataForAlarms describes the damage to the node's data, and its last repair.
func dataForAlarms(st *pb.StatusResponse, self *pb.NodeStatus) (d alarm.Data) {
	s, node := self.GetState(), self.GetName()
	i := s.GetIntegrity()
	checkDisk := []string{i.CheckDisk(node)}
	switch role := s.GetRole(); {
	case s.GetDataDamaged():
		d.Damaged = &alarm.Facts{Headline: fmt.Sprintf("The data on %s is damaged (%s).", node, i.GetDisk()),
			Why: []string{i.GetDamage()}, Do: st.DamageAdvice()}
	case role == string(decide.Primary), role == string(decide.Standby):
		d.Undamaged = &alarm.Facts{Do: checkDisk,
			Headline: fmt.Sprintf("The data on %s is no longer damaged, but its disk needs checking.", node)}
	}
	if at := i.GetRepairedUnixMilli(); at != 0 {
		d.RepairedAt, d.Repair = time.UnixMilli(at), alarm.Facts{Why: []string{i.GetRepaired()}, Do: checkDisk,
			Headline: fmt.Sprintf("Damaged data on %s was replaced by a copy from %s. The disk needs checking (%s).",
				node, st.OtherData(node), i.GetDisk())}
	}
	return d
}

// lostWrites describes the lost writes that the node has saved; nil if it has none.
func lostWrites(self *pb.NodeStatus) *alarm.Facts {
	saved, node := self.GetState().GetLostWrites(), self.GetName()
	if saved == "" {
		return nil
	}
	return &alarm.Facts{
		Headline: fmt.Sprintf("Writes were lost, and %s has saved them.", node),
		Why:      []string{fmt.Sprintf("a server took over with less data than %s, which has saved %s", node, saved)},
		Do:       []string{fmt.Sprintf("on %s: sudo shimctl lost-writes list, and then recover or discard them", node)},
	}
}

// expiringCertificate reports this node's certificates whose renewal is overdue; nil if there are
// none. Other members report their own.
func expiringCertificate(node string, all map[string]monitor.Certificate, now time.Time) *alarm.Facts {
	var why []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		v := pki.Validity{NotBefore: all[name].Begins, NotAfter: all[name].Ends}
		if strings.HasPrefix(name, "member ") && name != "member "+node || !v.Overdue(now) {
			continue
		}
		end := v.NotAfter.UTC().Format(time.DateTime)
		why = append(why, fmt.Sprintf("the certificate %q expires on %s and was not renewed", name, end))
	}
	if len(why) == 0 {
		return nil
	}
	return &alarm.Facts{
		Headline: fmt.Sprintf("A certificate of %s expires soon.", node), Why: why,
		Do: []string{fmt.Sprintf("on %s, replace the files of certificates that you supplied yourself. The others are "+
			"renewed by kineshim, whose log says why that fails: journalctl -u kineshim", node)},
	}
}
