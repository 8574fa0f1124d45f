// Package appsecret writes a database's credentials to a Kubernetes Secret, and finds the Secrets that
// have become outdated. It runs in shimctl, with k3s's admin kubeconfig.
package appsecret

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"kineshim/proto"
	"kineshim/workloads/kube"
	"kineshim/workloads/setup"
)

// Annotation marks a Secret as written by shimctl database create, and names its database.
const Annotation = "kineshim/database"

// RequestAnnotation names the labeled Secret for which package declared keeps this one up to date.
const RequestAnnotation = "kineshim/requested-by"

var (
	secrets    = kube.Resource{API: "/api/v1", Plural: "secrets"}
	namespaces = kube.Resource{API: "/api/v1", Plural: "namespaces"}
)

// ErrOnlyVerifier means that the login has no password for a Secret.
var ErrOnlyVerifier = errors.New("the user keeps its password, of which only a hash is stored: " +
	"to replace it, add --new-password")

// Secret names a Kubernetes Secret. It is the value of shimctl database create's flag --secret.
type Secret struct {
	// Kubeconfig is the path of an admin's kubeconfig.
	Kubeconfig string

	namespace, name string
	admin           *kube.Client
	kv              etcdserverpb.KVClient
	// version is the resourceVersion that Prepare has seen; "": the Secret didn't exist.
	version string
}

// String, Type and Set implement pflag.Value.
func (s *Secret) String() string { return path.Join(s.namespace, s.name) }

func (s *Secret) Type() string { return "namespace/name" }

func (s *Secret) Set(value string) error {
	s.namespace, s.name, _ = strings.Cut(value, "/")
	if len(validation.IsDNS1123Label(s.namespace)) > 0 || len(validation.IsDNS1123Subdomain(s.name)) > 0 {
		return errors.New("write NAMESPACE/NAME in lowercase letters, digits and hyphens, such as default/shop-app")
	}
	return nil
}

// Prepare connects to Kubernetes, and checks that the Secret may be written for the database.
func (s *Secret) Prepare(ctx context.Context, conn grpc.ClientConnInterface, database string) (err error) {
	s.kv = etcdserverpb.NewKVClient(conn)
	if s.admin, _, err = setup.Admin(ctx, s.kv, s.Kubeconfig); err != nil {
		return err
	}
	_, err = kube.Get[core.Namespace](ctx, s.admin, namespaces, s.namespace)
	if apierrors.IsNotFound(err) {
		return fmt.Errorf("the namespace doesn't exist: run kubectl create namespace %s", s.namespace)
	} else if err != nil {
		return err
	}
	existing, err := kube.Get[core.Secret](ctx, s.admin, secrets.In(s.namespace), s.name)
	switch {
	case apierrors.IsNotFound(err):
		return nil
	case err != nil:
		return err
	case existing.Annotations[Annotation] != database:
		return fmt.Errorf("%s exists, and wasn't written for this database: choose another name, or delete it", s)
	}
	s.version = existing.ResourceVersion
	return nil
}

// Write fails if the Secret has changed since Prepare. It keeps keys that others have added.
func (s *Secret) Write(ctx context.Context, login *proto.DatabaseLogin) error {
	if len(login.Password) == 0 {
		return ErrOnlyVerifier
	}
	if err := s.store(ctx, login); err != nil {
		return err
	}

	written, err := kube.Get[core.Secret](ctx, s.admin, secrets.In(s.namespace), s.name)
	if err != nil {
		return err
	}
	return record(ctx, s.kv, written, login.Name)
}

func (s *Secret) store(ctx context.Context, login *proto.DatabaseLogin) error {
	object := core.Secret{
		Name: s.name, ResourceVersion: s.version, Annotations: map[string]string{Annotation: login.Name},
		Type: core.SecretTypeBasicAuth, StringData: Credentials(login),
	}
	if s.version == "" {
		return s.admin.Create(ctx, secrets.In(s.namespace), "", object)
	}
	return s.admin.Patch(ctx, secrets.In(s.namespace), s.name, types.MergePatchType, object)
}
