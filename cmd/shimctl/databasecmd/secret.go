package databasecmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/proto"
	"kineshim/workloads/kube"
	"kineshim/workloads/setup"
)

// databaseAnnotation marks a Secret as written by create, and names its database.
const databaseAnnotation = "kineshim/database"

var (
	secrets    = kube.Resource{API: "/api/v1", Plural: "secrets"}
	namespaces = kube.Resource{API: "/api/v1", Plural: "namespaces"}
)

// secret is the value of --secret.
type secret struct {
	namespace, name, kubeconfig string
	admin                       *kube.Client
	// version is the resourceVersion that prepare has seen; "": the Secret didn't exist.
	version string
}

// String, Type and Set implement pflag.Value.
func (s *secret) String() string { return path.Join(s.namespace, s.name) }

func (s *secret) Type() string { return "namespace/name" }

func (s *secret) Set(value string) error {
	s.namespace, s.name, _ = strings.Cut(value, "/")
	if len(validation.IsDNS1123Label(s.namespace)) > 0 || len(validation.IsDNS1123Subdomain(s.name)) > 0 {
		return errors.New("write NAMESPACE/NAME in lowercase letters, digits and hyphens, such as default/shop-app")
	}
	return nil
}

// prepare connects to Kubernetes, and checks that the Secret may be written for the database.
func (s *secret) prepare(ctx context.Context, n *client.Node, database string) (err error) {
	if s.admin, _, err = setup.Admin(ctx, etcdserverpb.NewKVClient(n.Conn), s.kubeconfig); err != nil {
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
	case existing.Annotations[databaseAnnotation] != database:
		return fmt.Errorf("%s exists, and wasn't written for this database: choose another name, or delete it", s)
	}
	s.version = existing.ResourceVersion
	return nil
}

// write fails if the Secret has changed since prepare. It keeps keys that others have added.
func (s *secret) write(ctx context.Context, login *proto.DatabaseLogin) error {
	if len(login.Password) == 0 {
		return errOnlyVerifier
	}
	object := core.Secret{
		Name: s.name, ResourceVersion: s.version, Annotations: map[string]string{databaseAnnotation: login.Name},
		Type: core.SecretTypeBasicAuth, StringData: credentials(login),
	}
	if s.version == "" {
		return s.admin.Create(ctx, secrets.In(s.namespace), "", object)
	}
	return s.admin.Patch(ctx, secrets.In(s.namespace), s.name, types.MergePatchType, object)
}
