package kubecheck

import (
	"context"
	"errors"
	"io/fs"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3smove"
	"kineshim/k3s/k3ssetup"
	"kineshim/workloads/addons"
	"kineshim/workloads/identity"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
)

// CheckAddons checks that k3s's CoreDNS and Traefik survive the loss of a server.
func (s Server) CheckAddons(ctx context.Context) health.Report {
	if k, err := k3sconfig.Inspect(s.Root); err == nil && k3ssetup.RunsNoPods(k) {
		return nil
	}

	f := finding.Group{Check: AddonsCheck}
	client, err := kubeconfig.K3sClient(s.Root)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}

	var problems []addons.Problem
	if err == nil {
		problems, err = addons.Check(ctx, client)
	}
	for _, p := range problems {
		f.Warn(healthcode.AddonsNotSpread, p.Remedy, "%s", p.Found)
	}
	if err != nil {
		f.Unsure("systemctl status k3s, and run this again when it is ready", "can't check CoreDNS and Traefik: %v", err)
	} else if len(problems) == 0 {
		f.OK("no CoreDNS or Traefik Deployment depends on a single node")
	}

	if err == nil {
		checkFailurePolicy(ctx, &f, client)
	}
	return f.All
}

func checkFailurePolicy(ctx context.Context, f *finding.Group, client *kube.Client) {
	problem, err := addons.CheckFailurePolicy(ctx, client)
	if err != nil {
		f.Unsure("run this again", "can't check Traefik's failurePolicy: %v", err)
	} else if problem != nil {
		f.Warn(healthcode.IngressMisconfigured, problem.Remedy, "%s", problem.Found)
	}
}

// CheckAddonsIfPodsMove is CheckAddons for the health report, which promises nothing about pods unless an
// operator has enabled moving them.
func (s Server) CheckAddonsIfPodsMove(ctx context.Context) health.Report {
	if !s.storesK3s() {
		return nil
	}
	enabled, err := s.podsMove(ctx)
	f := finding.Group{Check: AddonsCheck}
	if err != nil {
		f.Unsure("run this again", "can't find out whether pods move: %v", err)
	}
	if !enabled {
		return f.All
	}
	return s.CheckAddons(ctx)
}

// storesK3s is false if this server's k3s is known not to use kineshim.
func (s Server) storesK3s() bool {
	k, err := k3sconfig.Inspect(s.Root)
	return err != nil || k3smove.UsesNode(k, s.Config)
}

// podsMove reports whether an operator has enabled moving pods.
func (s Server) podsMove(ctx context.Context) (bool, error) {
	kv, done, err := s.KeysOf(ctx, s.Config.ControlSocket)
	if err != nil {
		return false, err
	}
	defer done()

	stored, err := identity.Load(ctx, kv)
	return stored != nil, err
}
