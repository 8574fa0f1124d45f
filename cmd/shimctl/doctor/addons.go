package doctor

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"kineshim/cmd/shimctl/k3smove"
	"kineshim/internal/health"
	"kineshim/internal/k3s/k3sconfig"
	"kineshim/workloads/addons"
	"kineshim/workloads/identity"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
)

const addonsCheck = "DNS and ingress"

// checkAddons checks that k3s's CoreDNS and Traefik survive the loss of a server.
func checkAddons(ctx context.Context, root string) []Finding {
	f := findings{check: addonsCheck}
	path := filepath.Join(root, kubeconfig.K3sAdmin)
	if k, err := k3sconfig.Inspect(root); err == nil { // checkK3sData reports an error
		path = filepath.Join(root, k.Kubeconfig)
	}
	admin, err := kubeconfig.LoadConfig(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	var client *kube.Client
	if err == nil {
		client, err = kube.New(admin)
	}
	var problems []addons.Problem
	if err == nil {
		problems, err = addons.Check(ctx, client)
	}
	for _, p := range problems {
		f.warn(p.Remedy, "%s", p.Found)
		f.violates(health.AddonsNotSpread)
	}
	if err != nil {
		f.unsure("systemctl status k3s, and run this again when it is ready", "can't check CoreDNS and Traefik: %v", err)
	} else if len(problems) == 0 {
		f.ok("no CoreDNS or Traefik Deployment depends on a single node")
	}
	return f.all
}

// checkAddonsIfPodsMove is checkAddons for the health report, which promises nothing about pods unless an
// operator has enabled moving them.
func (n *node) checkAddonsIfPodsMove(ctx context.Context, p Probes) []Finding {
	if k, err := k3sconfig.Inspect(p.root()); err == nil && !k3smove.UsesNode(k, n.cfg) {
		return nil
	}
	var stored []byte
	kv, done, err := p.KeysOf(ctx, n.cfg.ControlSocket)
	if err == nil {
		defer done()
		stored, err = identity.Load(ctx, kv)
	}
	f := findings{check: addonsCheck}
	if err != nil {
		f.unsure("run this again", "can't find out whether pods move: %v", err)
	}
	if stored == nil {
		return f.all
	}
	return checkAddons(ctx, p.root())
}
