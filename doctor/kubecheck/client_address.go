package kubecheck

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
)

const (
	clientAddressRecipe = "docs/set-up/address.md#keep-the-clients-address"
	// vipService is the Service that the recipe creates.
	vipService  = "traefik-vip"
	writeStatus = `k3s kubectl -n kube-system patch service ` + vipService + ` --subresource status --type merge ` +
		`-p '{"status": {"loadBalancer": {"ingress": [{"ip": %q}]}}}'`
)

var systemServices = kube.Resource{API: "/api/v1", Plural: "services", Namespace: "kube-system"}

// CheckClientAddress checks the manual's recipe with which Traefik sees its clients' addresses. It
// has no findings in a cluster that doesn't use the recipe.
func (s Server) CheckClientAddress(ctx context.Context) health.Report {
	if len(s.Config.VIPs) == 0 {
		return nil
	}
	client, err := kubeconfig.K3sClient(s.Root)
	if err != nil { // CheckAddons reports it
		return nil
	}

	f := finding.Group{Check: AddonsCheck}
	if err := s.checkVIPService(ctx, &f, client); err != nil {
		f.Unsure("systemctl status k3s, and run this again when it is ready",
			"can't check how requests reach Traefik: %v", err)
	}
	return f.All
}

func (s Server) checkVIPService(ctx context.Context, f *finding.Group, client *kube.Client) error {
	service, err := kube.Get[core.Service](ctx, client, systemServices, vipService)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if class := service.Spec.LoadBalancerClass; class == nil || *class != "manual" { // a controller owns its status
		return nil
	}

	servers, err := serversWithServiceLB(ctx, client)
	if err != nil {
		return err
	}

	vips := s.vipsFor(service)
	isVIP := func(i core.LoadBalancerIngress) bool { return slices.Contains(vips, i.IP) }
	switch {
	case len(servers) > 0:
		f.Warn(healthcode.IngressMisconfigured,
			"disable ServiceLB on both servers, and write the status again: see "+clientAddressRecipe,
			"ServiceLB is enabled on %s, and empties the status of the Service %s. Traefik then sees all "+
				"requests come from the pod network, so an allowlist with 10.0.0.0/8 admits everyone",
			strings.Join(servers, " and "), vipService)
	case len(vips) == 0:
		f.Warn(healthcode.IngressMisconfigured, "set its spec.ipFamilies",
			"the Service %s and the virtual address differ in IP family", vipService)
	case !slices.ContainsFunc(service.Status.LoadBalancer.Ingress, isVIP):
		f.Warn(healthcode.IngressMisconfigured, fmt.Sprintf(writeStatus, vips[0]),
			"the status of the Service %s lacks the virtual address, so it gets no requests there", vipService)
	default:
		f.OK("the Service %s has the virtual address, and ServiceLB is disabled", vipService)
	}
	return nil
}

// serversWithServiceLB reads the arguments with which each k3s last started, because a changed
// configuration file has no effect until then.
func serversWithServiceLB(ctx context.Context, client *kube.Client) (names []string, err error) {
	servers, err := kube.List[core.Node](ctx, client, kube.Nodes,
		kube.Selector{Labels: "node-role.kubernetes.io/control-plane"})
	if err != nil {
		return nil, err
	}

	for _, n := range servers {
		var args []string
		if err := json.Unmarshal([]byte(n.Annotations["k3s.io/node-args"]), &args); err != nil {
			return nil, fmt.Errorf("read k3s's arguments from the Node %s: %w", n.Name, err)
		}
		disabled := strings.Split(k3sconfig.ParseFlags(args).Shared("disable"), ",")
		if !slices.Contains(disabled, "servicelb") {
			names = append(names, n.Name)
		}
	}
	return names, nil
}

// vipsFor returns the virtual addresses in the Service's IP families. kube-proxy ignores any others.
func (s Server) vipsFor(service *core.Service) (vips []string) {
	for _, v := range s.Config.VIPs {
		prefix, _ := v.Prefix() // the configuration is valid
		family := core.IPv4Protocol
		if prefix.Addr().Is6() {
			family = core.IPv6Protocol
		}
		if slices.Contains(service.Spec.IPFamilies, family) {
			vips = append(vips, prefix.Addr().String())
		}
	}
	return vips
}
