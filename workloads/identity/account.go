package identity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"
	rbac "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
	"kineshim/workloads/kube"
)

const (
	// name is that of all objects, and namespace has those that need one.
	name, namespace = "kineshim", metav1.NamespaceSystem
	// defaultServer is where k3s, RKE2 and k0s serve the API.
	defaultServer = "https://127.0.0.1:6443"
	// tokenTimeout allows for the election of a controller manager, which issues the token.
	tokenTimeout = time.Minute
	pollEvery    = 250 * time.Millisecond
)

func allow(group, resource string, verbs ...string) rbac.PolicyRule {
	return rbac.PolicyRule{APIGroups: []string{group}, Resources: []string{resource}, Verbs: verbs}
}

// clusterRules can't create or change a pod's specification, or read a Secret.
var clusterRules = []rbac.PolicyRule{
	allow("", "nodes", "get", "list", "patch"),
	allow("", "nodes/status", "patch"),
	allow("", "pods", "get", "list", "delete"),
	allow("", "pods/status", "patch"),
	allow("", "pods/eviction", "create"),
	allow("", "namespaces", "list"),
	allow("", "persistentvolumeclaims", "list"),
	allow("", "persistentvolumes", "list"),
	allow("", "events", "create"),
	allow("apps", "deployments", "list"),
	allow("apps", "statefulsets", "list"),
	allow("discovery.k8s.io", "endpointslices", "list", "patch"),
	allow("longhorn.io", "replicas", "list"),
}

// object is one of the objects that make up the identity.
type object struct {
	resource kube.Resource
	content  any
}

var secrets = kube.Resource{API: "/api/v1", Plural: "secrets", Namespace: namespace}

func objects() []object {
	of := func(kind string) metav1.TypeMeta {
		return metav1.TypeMeta{APIVersion: rbac.SchemeGroupVersion.String(), Kind: kind}
	}
	in := func(plural string) kube.Resource {
		return kube.Resource{API: "/apis/" + rbac.SchemeGroupVersion.String(), Plural: plural}
	}
	meta := metav1.ObjectMeta{Name: name}
	account := []rbac.Subject{{Kind: rbac.ServiceAccountKind, Name: name, Namespace: namespace}}
	return []object{
		{kube.Resource{API: "/api/v1", Plural: "serviceaccounts", Namespace: namespace},
			core.ServiceAccount{APIVersion: "v1", Kind: "ServiceAccount", ObjectMeta: meta}},
		{in("clusterroles"), rbac.ClusterRole{TypeMeta: of("ClusterRole"), ObjectMeta: meta, Rules: clusterRules}},
		{in("clusterrolebindings"), rbac.ClusterRoleBinding{TypeMeta: of("ClusterRoleBinding"), ObjectMeta: meta,
			Subjects: account, RoleRef: rbac.RoleRef{APIGroup: rbac.GroupName, Kind: "ClusterRole", Name: name}}},
		{in("roles").In(namespace), rbac.Role{TypeMeta: of("Role"), ObjectMeta: meta,
			Rules: []rbac.PolicyRule{allow("coordination.k8s.io", "leases", "list", "patch")}}},
		{in("rolebindings").In(namespace), rbac.RoleBinding{TypeMeta: of("RoleBinding"), ObjectMeta: meta,
			Subjects: account, RoleRef: rbac.RoleRef{APIGroup: rbac.GroupName, Kind: "Role", Name: name}}},
		// This kind of token doesn't expire, so it works after the servers have been off for months.
		{secrets, core.Secret{APIVersion: "v1", Kind: "Secret",
			Name: name, Annotations: map[string]string{core.ServiceAccountNameKey: name},
			Type: core.SecretTypeServiceAccountToken}},
	}
}

// RequireStoredIn returns an error unless the admin's cluster is the one in the datastore.
func RequireStoredIn(ctx context.Context, admin *kube.Client, kv etcdserverpb.KVClient) error {
	system, err := kube.Get[core.Namespace](ctx, admin, kube.Namespaces, namespace)
	if err != nil {
		return err
	}
	stored, err := k3sdata.Read(ctx, kv)
	if err == nil && stored.UID == "" {
		err = stored.Unreadable
	}
	if err == nil && stored.UID != string(system.UID) {
		err = errors.New("the kubeconfig's cluster isn't stored in this kineshim: name another with --kubeconfig, " +
			"or first run shimctl k3s migrate")
	}
	return err
}

// Create creates or updates the service account and its rights, and returns an identity that works.
// adminServer is the URL in the admin's kubeconfig.
func Create(ctx context.Context, admin *kube.Client, adminServer string) (Identity, error) {
	id, err := create(ctx, admin, adminServer)
	if apierrors.IsUnauthorized(err) { // the token was signed with a key that has been rotated
		if err := admin.Delete(ctx, secrets, name, metav1.DeleteOptions{}); err != nil {
			return Identity{}, err
		}
		return create(ctx, admin, adminServer)
	}
	return id, err
}

func create(ctx context.Context, admin *kube.Client, adminServer string) (Identity, error) {
	for _, o := range objects() {
		if err := admin.Apply(ctx, o.resource, name, o.content); err != nil {
			return Identity{}, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
	defer cancel()
	for {
		id, err := issued(ctx, admin, localServer(adminServer))
		// An API server may take a moment to learn about new rights.
		if !errors.Is(err, errNoToken) && !apierrors.IsForbidden(err) || !timers.Sleep(ctx, pollEvery) {
			return id, err
		}
	}
}

var errNoToken = errors.New("the controller manager has not issued a token: see the log of k3s")

// issued returns the identity after using it once.
func issued(ctx context.Context, admin *kube.Client, server string) (Identity, error) {
	secret, err := kube.Get[core.Secret](ctx, admin, secrets, name)
	if err != nil {
		return Identity{}, err
	}
	id := Identity{
		Server: server, CA: string(secret.Data[core.ServiceAccountRootCAKey]),
		Token: string(secret.Data[core.ServiceAccountTokenKey]),
	}
	if id.Token == "" {
		return Identity{}, errNoToken
	}
	client, err := id.Client()
	if err == nil {
		_, err = kube.List[core.Node](ctx, client, kube.Nodes, kube.Selector{})
	}
	if err != nil {
		return Identity{}, fmt.Errorf("test the identity at this server's API server, %s: %w", server, err)
	}
	return id, nil
}

// localServer returns a URL that leads to each server's own API server.
func localServer(adminServer string) string {
	u, err := url.Parse(adminServer)
	if err != nil {
		return defaultServer
	}
	if ip, _ := netip.ParseAddr(u.Hostname()); ip.IsLoopback() || u.Hostname() == "localhost" {
		return adminServer
	}
	return defaultServer
}

// Delete removes the service account and its rights.
func Delete(ctx context.Context, admin *kube.Client) (err error) {
	for _, o := range slices.Backward(objects()) {
		if failed := admin.Delete(ctx, o.resource, name, metav1.DeleteOptions{}); !apierrors.IsNotFound(failed) {
			err = cmp.Or(err, failed)
		}
	}
	return err
}
