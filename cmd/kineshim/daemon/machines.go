package daemon

import (
	"time"

	"kineshim/internal/disk"
	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/process/memory"
	"kineshim/kineshim/native/quota"
	"kineshim/raftwitness/transport"
)

// peerDiskValid is how long the other server's last report of its disk counts. It spans a restart of
// kineshim there, since each stop and resumption of writes closes applications' connections.
const peerDiskValid = 10 * time.Second

// machines implements applications.Machines.
type machines struct{ n *node }

func (m machines) Disks() map[string]disk.State {
	n := m.n
	all := map[string]disk.State{n.cfg.Name: n.agent.Disk.State()}
	if current, err := disk.Look(n.pc.DataDir); err == nil { // the directory is missing before a clone
		all[n.cfg.Name] = current
	}
	if p := n.agent.State().Peer; p.Last != nil && time.Since(p.At) < peerDiskValid {
		peer := p.Last
		all[n.cfg.Other()] = disk.Of(fsutil.Usage{Free: int64(peer.DiskFreeBytes), Total: int64(peer.DiskTotalBytes)})
	}
	return all
}

// PeerLost needs the same evidence as moving pods, but also works while that is disabled or held off.
func (m machines) PeerLost() bool {
	n := m.n
	if n.agent.PeerReachable() {
		return false
	}
	witness := make(chan transport.Sighting, 1)
	go func() { witness <- n.raft.SideChannel().AskWitnessAboutPeer() }()
	own := n.raft.SideChannel().PingPeer()
	return <-witness == transport.Silent && own == transport.Silent &&
		time.Since(n.agent.State().Peer.At) >= n.config.Current().Workloads.MoveAfter
}

func (m machines) PeerCollations() (serving, outdated bool) {
	peer := m.n.agent.State().Peer.Last
	return peer.GetGateOpen(), peer.GetCollationChanged()
}

func (n *node) collationCondition() health.Condition {
	return n.applications.Load().CollationCondition(n.cfg.Name)
}

// smallerMemory describes the server with less memory. The other one's last report counts while it is
// down, because it must load the keys when it returns.
func (n *node) smallerMemory() quota.Memory {
	other := int64(n.agent.State().Peer.Last.GetMemoryBytes())
	smaller := quota.Memory{Server: n.cfg.Name, Bytes: memory.Here().Total, Compared: other > 0}
	if smaller.Compared && other < smaller.Bytes {
		smaller.Server, smaller.Bytes = n.cfg.Other(), other
	}
	return smaller
}

func (n *node) isolationConditions() []health.Condition {
	s := n.applications.Load()
	return append(s.SharedConditions(n.cfg.Name), s.SpaceCondition(n.cfg.Name),
		s.MemoryCondition(n.cfg.Name, n.pg.Process), n.collationCondition())
}
