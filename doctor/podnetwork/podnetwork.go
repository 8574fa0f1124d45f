// Package podnetwork has doctor's check that flannel carries pod traffic to the other server. It
// queries a CoreDNS pod there, so that it needs no pod of its own.
//
// The result stays out of the health report: a missing reply has too many causes for an alarm.
package podnetwork

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
)

// CheckName is the name of this group of checks.
const CheckName = "pod network"

const (
	dnsPort = 53
	// tryTimeout leaves half of doctor's ten seconds for the requests to the API.
	tryTimeout = 1500 * time.Millisecond
	// kubeletTimeout is the wait for a refusal, which takes one round trip.
	kubeletTimeout = 500 * time.Millisecond
)

type checker struct {
	finding.Group
	// otherIsUp means that kineshim reaches the other server.
	otherIsUp  bool
	dnsPort    uint16
	tryTimeout time.Duration

	k3s    k3sconfig.Server
	client *kube.Client
}

// Check checks the pod network of the k3s below root. otherIsUp means that kineshim reaches the
// other server. There are no findings without k3s. If it can't send a query, it says why, without a
// warning.
func Check(ctx context.Context, root string, otherIsUp bool) health.Report {
	c := &checker{otherIsUp: otherIsUp, dnsPort: dnsPort, tryTimeout: tryTimeout}
	return c.run(ctx, root)
}

func (c *checker) run(ctx context.Context, root string) health.Report {
	c.Check = CheckName

	var err error
	if c.k3s, err = k3sconfig.Inspect(root); err != nil { // the check of k3s's data reports it
		return nil
	}
	if c.k3s.Flags().Shared("flannel-backend") == "none" { // the Nodes may still have its annotations
		c.skip("k3s doesn't use flannel")
		return c.All
	}

	c.client, err = kubeconfig.K3sClient(root)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	if err == nil {
		err = c.checkPaths(ctx)
	}
	if err != nil {
		c.Unsure("systemctl status k3s, and run this again when it is ready", "can't check pod traffic: %v", err)
	}
	return c.All
}

func (c *checker) skip(why string) { c.Skip("pod traffic between the servers was NOT TESTED: %s", why) }

func (c *checker) checkPaths(ctx context.Context) error {
	paths, obstacle, err := c.findPaths(ctx)
	if err != nil {
		return err
	}
	if len(paths) == 0 {
		c.skip(obstacle)
		return nil
	}

	question, err := query(c.k3s.Flags().Shared("cluster-domain"))
	if err != nil {
		return fmt.Errorf("k3s's cluster-domain: %w", err)
	}

	results := make([]struct{ own, other bool }, len(paths))
	var queries sync.WaitGroup
	for i, p := range paths {
		queries.Go(func() { results[i].own = c.anyReplies(ctx, p.own.pods, question) })
		queries.Go(func() { results[i].other = c.anyReplies(ctx, p.other.pods, question) })
	}
	queries.Wait()

	for i, p := range paths {
		if results[i].other {
			c.OK("CoreDNS on %s replies over %s", p.other.node, p.family.name)
			continue
		}
		if err := c.explainSilence(ctx, p, results[i].own); err != nil {
			return err
		}
	}
	return nil
}

// explainSilence blames flannel's path only if nothing else explains why the other server's pods
// haven't replied.
func (c *checker) explainSilence(ctx context.Context, p path, ownReplies bool) error {
	const silent = "CoreDNS on %s doesn't reply at %s"
	name, pod := p.other.node, p.other.pods[0]

	// Kubernetes keeps calling a Node and its pods ready for a while after they have stopped.
	stopped := !c.otherIsUp || kubeletRefuses(ctx, p.other)

	current, _, err := c.findPaths(ctx)
	if err != nil {
		return err
	}
	unchanged := slices.ContainsFunc(current, func(now path) bool { return slices.Equal(now.other.pods, p.other.pods) })

	switch {
	case stopped:
		c.Unsure("run this again when kineshim and k3s run on both servers",
			silent+", but that server or its k3s may be down", name, pod)
	case !unchanged:
		c.Unsure("run this again", silent+", but its pods have just changed", name, pod)
	case len(p.own.pods) > 0 && !ownReplies:
		c.Unsure("let this server's firewall admit "+c.podRange()+": see "+firewallManual+"\n"+
			"or CoreDNS has a problem: k3s kubectl -n kube-system logs -l "+coreDNSLabel,
			silent+", but neither does the one on this server, at %s", name, pod, p.own.pods[0])
	default:
		c.Fail(healthcode.PodTrafficBlocked, c.remedy(p),
			silent+", so pods here can't reach those on %s\n%s", name, pod, name, c.describe(p))
	}
	return nil
}

// kubeletRefuses reports whether the server is up without its k3s, as it is just after a boot.
func kubeletRefuses(ctx context.Context, e end) bool {
	if !e.nodeIP.IsValid() {
		return false
	}

	dialer := net.Dialer{Timeout: kubeletTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(e.nodeIP.String(), strconv.Itoa(e.kubeletPort)))
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
