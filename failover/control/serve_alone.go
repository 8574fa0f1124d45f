package control

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/internal/record"
	pb "kineshim/proto"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// aloneAfter is how long the cluster must have been without a leader before a node may serve alone.
// Elections take a fraction of that, and with a majority there is no need to declare a member lost.
const aloneAfter = 3 * time.Second

// SoleMember makes this node the only member of its cluster. Package raftwitness implements it.
type SoleMember interface {
	// LastRecord returns the latest cluster record on this node's disk, committed or not.
	LastRecord() (record.Record, error)
	// CommittedRecord returns the latest one that is known to be committed.
	CommittedRecord() (record.Record, error)
	// GoAlone stores durably that this node continues under the record, in which it is the only voter.
	// If it returns nil, the node restarts by itself; after an error nothing has changed.
	GoAlone(r record.Record) error
	// Address returns the address of a member's Raft port.
	Address(member string) string
	// Verdict returns why this node is excluded from the cluster; nil: it isn't.
	Verdict() *pb.Verdict
	// Survivor returns the server ID of another data node that answers and isn't excluded. If there is
	// none, doubt is why a process that responds may be one, or may be in a cluster with one.
	Survivor() (server string, doubt error)
}

// PreviewAlone returns what would be lost, as far as known, if this node served alone.
func (s Server) PreviewAlone(ctx context.Context, _ *pb.PreviewAloneRequest) (*pb.PreviewAloneResponse, error) {
	if s.SoleMember == nil {
		return nil, status.Error(codes.Unimplemented, s.Node.Self+" cannot serve alone")
	}
	r, _, err := previewAlone(ctx, s.Node, s.SoleMember)
	return r, err
}

func previewAlone(
	ctx context.Context, n *datanode.Node, loner SoleMember,
) (*pb.PreviewAloneResponse, record.Record, error) {
	rec, err := loner.LastRecord()
	if err != nil {
		return nil, rec, status.Error(codes.Internal, err.Error())
	}
	known, err := loner.CommittedRecord()
	if err != nil {
		return nil, rec, status.Error(codes.Internal, err.Error())
	}
	verdict := loner.Verdict()
	survivor, doubt := loner.Survivor()
	v := n.View()
	if verdict == nil && !v.In.Raft.SplitFromOther { // the two are in contact, which the other checks handle
		survivor = ""
	}
	r := &pb.PreviewAloneResponse{Epoch: known.Epoch, Primary: known.Primary, InSync: slices.Clone(known.InSync),
		OtherSilentMs: -1, Verdict: verdict}
	r.Safe = verdict == nil && len(v.Raft.SplitFrom) == 0 && aloneSafe(v, &known, &rec)
	for _, m := range rec.Members {
		if m.Name != n.Self && !m.Lost {
			r.Others = append(r.Others, &pb.LostMember{Name: m.Name, Role: string(m.Role), ServerId: m.ServerID,
				Address: loner.Address(m.Name)})
		}
	}
	r.NewestUnixMilli = pb.UnixMilli(v.Run.Obs.NewestCommit)
	aloneLoss(v, &known, r)
	r.Reason = aloneRefused(v, &rec, verdict, survivor, doubt)
	r.Possible = r.Reason == ""
	if r.Possible {
		addWALLoss(ctx, n, v, &known, r)
		r.Confirm = aloneToken(&rec, n.Instance, r.Safe, verdict)
	}
	return r, rec, nil
}

// aloneSafe reports whether this node has, as far as it can know, every acknowledged write. known
// is the latest record that is certainly committed, newest the last one in the log.
//
//   - Both say that only this node is in sync: no other node could have been promoted.
//   - Both say paired, or the epoch is provisional: the others could continue without this node.
//     Only a process that has been in contact with the other data node knows how long they may have
//     done so. If its PostgreSQL has restarted, it must also have verified its WAL.
//   - They differ: this node tried to change who is in sync and never learned the outcome. The
//     others may have continued.
//
// If the other data node has reported a later epoch, as after a forced promotion, they have
// continued.
func aloneSafe(v *datanode.View, known, newest *record.Record) bool {
	if !known.InSyncHas(v.Self) || !slices.Equal(known.InSync, newest.InSync) || v.Peer.Last.GetEpoch() > newest.Epoch {
		return false
	}
	certainlySolo := known.Solo() && !known.Provisional()
	return certainlySolo || (v.Peer.Last != nil && !v.In.Local.UnverifiedSinceStart)
}

// aloneLoss adds what this process knows from the other data node.
func aloneLoss(v *datanode.View, rec *record.Record, r *pb.PreviewAloneResponse) {
	in := &v.In
	p := v.Peer.Last
	if p == nil {
		return
	}
	r.OtherSilentMs = v.Now.Sub(v.Peer.At).Milliseconds()
	if rec.Primary == v.Self || p.Epoch != rec.Epoch || !toldPosition(p) || in.Local.SystemID != rec.SystemID {
		return
	}
	r.LossKnown = true
	if lsn := record.LSN(p.FlushLsn); lsn > in.Local.LSN {
		r.LossBytes = uint64(lsn - in.Local.LSN)
		if !v.Peer.CaughtUpAt.IsZero() {
			r.LossMs = v.Peer.At.Sub(v.Peer.CaughtUpAt).Milliseconds()
		}
	}
}

// aloneRefused returns why this node must not, or need not, serve alone; "" if it may. An excluded
// node may if there is no survivor. If there is one, that node may reject this one's connections
// and would serve without it. doubt is that of SoleMember.Survivor.
func aloneRefused(v *datanode.View, rec *record.Record, verdict *pb.Verdict, survivor string, doubt error) string {
	in, s := &v.In, &v.Raft
	switch {
	case survivor != "" && in.Raft.SplitFromOther:
		return fmt.Sprintf("the cluster is split, and %s may be serving. To keep the data of %s, "+
			"stop kineshim on %[1]s and the witness first, and keep them off", v.Other, v.Self)
	case survivor != "":
		return fmt.Sprintf("%s is excluded from the cluster, while %s is a member and responds. "+
			"If %s is serving, run there: shimctl node replace %[1]s. "+
			"If it can't serve, stop kineshim there first and keep it off", v.Self, survivor, v.Other)
	case refusesOther(v):
		return s.Apart[v.Other]
	case !rec.Initialized():
		return v.Self + " has no cluster record: it has never been part of a serving cluster"
	case len(rec.Voters()) == 1 && verdict == nil:
		return v.Self + " is already the only member"
	case doubt != nil:
		return fmt.Sprintf("%v. If the cluster serves without %s, remove that machine, or re-enroll it: "+
			"on %s, shimctl node replace %[2]s. If no other server is serving, stop the process at that address, "+
			"keep it off, and run this command again",
			doubt, v.Self, v.Other)
	case in.OtherMayServe() == decide.ReportsServing:
		return fmt.Sprintf("%s is alive and serving", v.Other)
	case s.Leader || s.LeaderName != "":
		return "there is a majority, so no member has to be declared lost. In an outage, shimctl status on " + v.Self +
			" shows the next step. To replace a lost member, on the primary: shimctl witness replace, shimctl node replace"
	case v.Now.Sub(v.Leadership.LeaderSeenAt) < aloneAfter:
		return fmt.Sprintf("there was a leader until a moment ago, or this process has just started: "+
			"wait for %v, then try again", aloneAfter)
	case in.OtherMayServe() == decide.HeardByWitness:
		return fmt.Sprintf(witnessHears, v.Other)
	// It holds everything, and replaces the old database when this node serves.
	case in.Local.Successor == rec.SystemID:
		return ""
	case in.Local.Role == decide.Absent || in.Local.Role == decide.Broken:
		return "there is no complete copy of the data on " + v.Self
	case in.Local.SystemID != rec.SystemID && in.Local.SystemID != rec.FormerSystemID:
		return "the database on " + v.Self + " is not the cluster's"
	}
	return ""
}

// aloneToken ties a confirmation to what the operator was shown.
func aloneToken(r *record.Record, instance string, safe bool, v *pb.Verdict) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "alone %s %s %d %d %v %s %v %s %d", r.ClusterID, r.Primary, r.Epoch,
		r.Incarnation, r.InSync, instance, safe, v.GetBy(), v.GetAtUnixMilli()))
	return hex.EncodeToString(sum[:6])
}

// ServeAlone makes this node continue without the others.
func (s Server) ServeAlone(ctx context.Context, in *pb.ServeAloneRequest) (*pb.ServeAloneResponse, error) {
	if s.SoleMember == nil || s.Enroller == nil {
		return nil, status.Error(codes.Unimplemented, s.Node.Self+" cannot serve alone")
	}
	n := s.Node
	preview, rec, err := previewAlone(ctx, n, s.SoleMember)
	no := func(why string) (*pb.ServeAloneResponse, error) { return &pb.ServeAloneResponse{Reason: why}, nil }
	switch {
	case err != nil:
		return nil, err
	case !preview.Possible:
		return no(preview.Reason)
	case in.Confirm != preview.Confirm:
		return no("the situation has changed since it was shown: run the command again")
	case !preview.Safe && !in.Force:
		return no(n.Self + " may lack acknowledged writes: to serve alone, add --force")
	}
	why := "by " + in.Operator
	if !preview.Safe {
		why += ", though it may lack acknowledged writes"
	}
	if v := preview.Verdict; v != nil {
		why += fmt.Sprintf(", and had been declared void by %s (%s)", v.By, v.Breach)
	}
	c := record.Command{
		Kind: record.Alone, Epoch: rec.Epoch, By: n.Self, Node: n.Self, ServerID: s.Enroller.NewServerID(n.Self, false),
		Why: why, AtUnixMilli: n.Now().UnixMilli(),
	}
	c.SystemID = returnsTo(n, &rec)
	next, err := rec.Apply(c)
	if err != nil {
		return no(err.Error())
	}
	if err := s.SoleMember.GoAlone(next); err != nil {
		n.Log.Error("serve --alone failed", "error", err)
		return nil, status.Error(codes.Internal, err.Error())
	}
	n.AcceptCorruptWAL()
	n.Log.Warn("serving alone at an operator's request", "operator", in.Operator, "safe", preview.Safe,
		"lossKnown", preview.LossKnown, "lossBytes", preview.LossBytes, "epoch", next.Epoch, "server", next.GenerationID)
	n.Gate.End("this node is restarting to serve alone")
	return &pb.ServeAloneResponse{Done: true, Epoch: next.Epoch}, nil
}

// returnsTo returns the former database's identifier if this node has only that one; 0 if it has
// the record's.
func returnsTo(n *datanode.Node, rec *record.Record) uint64 {
	in := n.View().In
	if in.Record = rec; in.HasFormer() {
		return in.Local.SystemID
	}
	return 0
}
