// Package addons keeps DNS and ingress available when a server dies, by running two replicas of
// k3s's CoreDNS and Traefik on different nodes, and by shortening Traefik's throttle. It needs an
// admin's client.
//
// k3s reapplies its manifests at each start, as a three-way merge: fields that a manifest names are
// reset, and all others are kept. So this package only sets fields that no manifest names.
package addons

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/version"

	"kineshim/workloads/kube"
)

// ErrNotYet means that another attempt may succeed, usually because k3s is still starting.
var ErrNotYet = errors.New("k3s isn't ready yet")

const (
	namespace    = metav1.NamespaceSystem
	wantReplicas = 2
	// settleTime is how long k3s may take for its remaining manifests; it retries every 15 s.
	settleTime = 30 * time.Second
)

// addon has the name of a manifest and its Deployment, and the name for operators.
type addon struct{ name, title string }

var (
	coreDNS = addon{"coredns", "CoreDNS"}
	traefik = addon{"traefik", "Traefik"}

	deployments = kube.Deployments.In(namespace)
	// manifests has an object for each file in server/manifests that k3s has begun to apply.
	manifests = kube.Resource{API: "/apis/k3s.cattle.io/v1", Plural: "addons", Namespace: namespace}
)

// Spread arranges two replicas of each add-on, and doesn't wait for them. It is idempotent. The
// notes are sentences for the operator, and are also returned with an error.
func Spread(ctx context.Context, c *kube.Client) (notes []string, err error) {
	server, err := kube.Get[version.Info](ctx, c, kube.Resource{API: "/"}, "version")
	if err != nil {
		return nil, markTransient(err)
	}
	if !strings.Contains(server.GitVersion, "k3s") {
		return []string{"This cluster isn't k3s, so DNS and ingress were left unchanged: " +
			"make sure that each has two replicas, on different servers."}, nil
	}
	var transient, permanent error
	for _, spread := range []func(context.Context, *kube.Client) (string, error){spreadCoreDNS, spreadTraefik} {
		note, err := spread(ctx, c)
		if note != "" {
			notes = append(notes, note)
		}
		if err = markTransient(err); errors.Is(err, ErrNotYet) {
			transient = err
		} else {
			permanent = errors.Join(permanent, err)
		}
	}
	return notes, errors.Join(permanent, transient)
}

func markTransient(err error) error {
	_, unreachable := errors.AsType[*net.OpError](err)
	if unreachable || errors.Is(err, context.DeadlineExceeded) || apierrors.IsConflict(err) ||
		apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) || apierrors.IsTooManyRequests(err) ||
		apierrors.IsServiceUnavailable(err) || apierrors.IsInternalError(err) || apierrors.IsTimeout(err) {
		return fmt.Errorf("%w: %w", ErrNotYet, err)
	}
	return err
}

// find returns nil if the object, or its kind, doesn't exist.
func find[T any](ctx context.Context, c *kube.Client, r kube.Resource, name string) (*T, error) {
	object, err := kube.Get[T](ctx, c, r, name)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return object, err
}

// absent returns the result for an add-on that doesn't exist.
func (a addon) absent(ctx context.Context, c *kube.Client) (string, error) {
	applied, err := kube.List[metav1.PartialObjectMetadata](ctx, c, manifests, kube.Selector{})
	if err == nil && a.expected(applied, time.Now()) {
		err = fmt.Errorf("%w: it has not installed %s", ErrNotYet, a.title)
	}
	return fmt.Sprintf("k3s has not installed %s. If you use a replacement, give it two replicas, on different servers.",
		a.title), err
}

// expected reports whether k3s may still install the add-on. A disabled one leaves no trace, but
// k3s applies its files in alphabetical order, and rolebindings is always among the last.
func (a addon) expected(applied []metav1.PartialObjectMetadata, now time.Time) bool {
	begun := slices.ContainsFunc(applied, func(m metav1.PartialObjectMetadata) bool { return m.Name == a.name })
	return begun || !slices.ContainsFunc(applied, func(m metav1.PartialObjectMetadata) bool {
		return m.Name == "rolebindings" && now.Sub(m.CreationTimestamp.Time) >= settleTime
	})
}

// manifestOf returns the name of the file in server/manifests from which k3s applies the object,
// without its extension; "" if there is none.
func manifestOf(m metav1.ObjectMeta) string {
	if !strings.HasSuffix(m.Annotations["objectset.rio.cattle.io/owner-gvk"], "Kind=Addon") {
		return ""
	}
	return m.Annotations["objectset.rio.cattle.io/owner-name"]
}

// spreadOver returns the constraint that puts the selected pods on different nodes.
func spreadOver(pods *metav1.LabelSelector) corev1.TopologySpreadConstraint {
	return corev1.TopologySpreadConstraint{
		MaxSkew: 1, TopologyKey: corev1.LabelHostname, WhenUnsatisfiable: corev1.DoNotSchedule, LabelSelector: pods,
		// By default a dead or drained node still counts, and the second replica would wait for it.
		NodeTaintsPolicy: new(corev1.NodeInclusionPolicyHonor),
		// Otherwise the old pods count during an update, and both new ones can land on one node.
		MatchLabelKeys: []string{"pod-template-hash"},
	}
}

func byHostname(c corev1.TopologySpreadConstraint) bool { return c.TopologyKey == corev1.LabelHostname }
