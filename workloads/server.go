package workloads

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	core "k8s.io/api/core/v1"

	"kineshim/internal/fsutil"
	"kineshim/k3s/k3ssetup"
	pb "kineshim/proto"
	"kineshim/workloads/identity"
	"kineshim/workloads/rules"
)

// Server serves shimctl's commands workloads, maintenance, node off and node on.
type Server struct {
	pb.UnimplementedWorkloadsControlServer
	*Manager
}

func refuse(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}

// enabled returns the API with the current identity.
func (s Server) enabled(ctx context.Context) (*api, error) {
	if err := s.loadIdentity(ctx); err != nil {
		return nil, err
	}
	if a := s.api.Load(); a != nil {
		return a, nil
	}
	return nil, refuse("moving pods isn't enabled: run shimctl workloads enable")
}

func (s Server) requestFile() string {
	return filepath.Join(s.cfg.DataDir, k3ssetup.WorkloadsRequestFile)
}

// Report is documented in workloads.proto, like the other methods.
func (s Server) Report(ctx context.Context, in *pb.WorkloadsRequest) (*pb.WorkloadsReport, error) {
	_, err := os.Stat(s.requestFile())
	r := &pb.WorkloadsReport{Requested: err == nil, MoveAfterMs: s.cfg.Settings().MoveAfter.Milliseconds()}
	if in.OnlyRequested {
		return r, nil
	}
	if err := s.loadIdentity(ctx); err != nil {
		return nil, err
	}
	a := s.api.Load()
	if r.Enabled = a != nil; !r.Enabled {
		return r, nil
	}
	if err := s.observePods(ctx, a); err != nil {
		r.Notes = []string{"can't read Kubernetes' objects: " + err.Error()}
	} else {
		r.Servers = s.Forecast()
	}
	r.Notes = append(r.Notes, s.notes()...)
	if now := s.situation(); now.act && now.off {
		r.Off = s.cfg.Other
	}
	return r, nil
}

func (s Server) SetIdentity(ctx context.Context, in *pb.SetIdentityRequest) (*pb.SetIdentityResponse, error) {
	if s.cfg.Rehearsal && len(in.Identity) > 0 {
		return nil, refuse("this cluster is a rehearsal, which runs no pods")
	}

	var encoded []byte
	if len(in.Identity) > 0 {
		if _, err := s.newAPI(in.Identity); err != nil {
			return nil, err
		}
		encoded = in.Identity
	} else if a := s.api.Load(); a != nil {
		if err := s.requireNothingToUndo(ctx, a); err != nil {
			return nil, err
		}
	}
	if err := identity.Store(ctx, s.cfg.Datastore, encoded); err != nil {
		return nil, err
	}
	s.cfg.Log.Info("an operator has changed the identity for Kubernetes", "operator", in.Operator)
	if err := fsutil.Remove(s.requestFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return &pb.SetIdentityResponse{}, s.loadIdentity(ctx)
}

// requireNothingToUndo refuses to leave a cordon or a taint behind that nothing would remove. An API
// that doesn't work is no reason to keep the identity.
func (s Server) requireNothingToUndo(ctx context.Context, a *api) error {
	c, _ := a.snapshot(ctx, withNodes)
	for _, n := range c.Nodes {
		if n.Annotations[rules.CordonedAnnotation]+n.Annotations[rules.LostAnnotation] != "" {
			return refuse("node %s is down or in maintenance, and would stay cordoned or tainted: "+
				"bring it back first, or run kubectl delete node %[1]s if it is gone", n.Name)
		}
	}
	return nil
}

func (s Server) Drain(in *pb.DrainRequest, stream pb.WorkloadsControl_DrainServer) error {
	ctx, why := stream.Context(), rules.ForMaintenance
	if in.Shutdown {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.cfg.Settings().DrainTimeout)
		defer cancel()
		s.shuttingDown.Store(true)
		why = rules.ForShutdown
	}
	a, err := s.enabled(ctx)
	if err != nil {
		return err
	}
	switch {
	case in.Check:
		_, _, err = s.awaitDrainable(ctx, func() (*rules.Cluster, error) { return a.snapshot(ctx, withNodes) })
	case in.Shutdown:
		err = s.announceShutdown(ctx, a)
	}
	if err == nil && !in.Check {
		err = s.drain(ctx, a, why, func(p *pb.DrainProgress) {
			_ = stream.Send(p) // a broken stream cancels ctx
		})
	}
	if err == nil && !in.Shutdown && !in.IgnoreVolumes { // also after the drain, during which a copy may have failed
		err = s.requireCopies(ctx, a)
	}
	if ctx.Err() != nil {
		return status.FromContextError(ctx.Err()).Err()
	}
	return err
}

func (s Server) Uncordon(ctx context.Context, _ *pb.UncordonRequest) (*pb.UncordonResponse, error) {
	a, err := s.enabled(ctx)
	if err != nil {
		return nil, err
	}
	defer a.flush(ctx)
	c, err := a.snapshot(ctx, withNodes)
	if err != nil {
		return nil, err
	}
	switch n := c.Server(s.cfg.Self); {
	case n != nil && n.Annotations[rules.CordonedAnnotation] != "":
		if err := a.uncordon(ctx, n.Name); err != nil {
			return nil, err
		}
		delete(n.Annotations, rules.CordonedAnnotation)
		n.Spec.Unschedulable = false
		n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, func(t core.Taint) bool {
			return t.Key == core.TaintNodeUnschedulable
		})
		return &pb.UncordonResponse{Text: s.cfg.Self + " takes pods again."}, s.observe(ctx, a, c)
	case n != nil && n.Spec.Unschedulable:
		return nil, refuse("kineshim didn't cordon this node. To undo it anyway: kubectl uncordon %s", n.Name)
	}
	return &pb.UncordonResponse{Text: s.cfg.Self + " is not in maintenance."}, nil
}

func (s Server) ConfirmOff(ctx context.Context, in *pb.ConfirmOffRequest) (*pb.ConfirmOffResponse, error) {
	if in.Node != s.cfg.Other {
		return nil, refuse("this is %s, so it isn't off", s.cfg.Self)
	}
	a, err := s.enabled(ctx)
	if err != nil {
		return nil, err
	}
	c, err := a.snapshot(ctx, withPods)
	if err != nil {
		return nil, err
	}
	v, now := s.current()
	node := c.Server(in.Node)
	switch {
	case !v.Silent:
		return nil, refuse("the machine of %s answers on the network, or did a few seconds ago. "+
			"Switch it off, wait five seconds, and run this again", in.Node)
	case !s.cfg.Standing().Primary:
		return nil, refuse("%s is not the primary: see shimctl status", s.cfg.Self)
	case node == nil:
		return nil, refuse("%s has no node in Kubernetes", in.Node)
	}
	r := &pb.ConfirmOffResponse{}
	for _, w := range c.Rescue(rules.Incident{Node: node}).Waiting {
		r.Workloads = append(r.Workloads, w.String())
	}
	if in.Check {
		if err := a.addReplicas(ctx, c); err != nil {
			r.Warnings = append(r.Warnings, err.Error())
		}
		if rebuilding, single := c.OnlyOn(node.Name); len(rebuilding)+len(single) > 0 {
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s has the only good copy of volume %s. Its pods can't start "+
				"elsewhere, unless Longhorn salvages an outdated copy, which loses writes", in.Node,
				named(append(rebuilding, single...))))
		}
		return r, nil
	}
	s.update(now, func(now *incident) { now.proof = in.Operator + " has confirmed that it is off" })
	_, err = s.rescue(ctx, a)
	if err == nil && !s.situation().off {
		err = refuse("the machine of %s has just answered on the network", in.Node)
	}
	return r, err
}
