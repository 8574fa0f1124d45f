package databasecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/databases/declared"
	"kineshim/internal/cli/abridge"
	"kineshim/internal/cli/termsafe"
	"kineshim/proto"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
	"kineshim/workloads/setup"
)

const (
	// requestsTimeout limits how long Kubernetes can delay a command.
	requestsTimeout = 15 * time.Second
	// hintTimeout replaces it until root has allowed any request, since most clusters have none.
	hintTimeout = 2 * time.Second
)

func addKubeconfig(cmd *cobra.Command, path *string) {
	cmd.Flags().StringVar(path, "kubeconfig", kubeconfig.K3sAdmin, "the kubeconfig `file` of a cluster admin")
}

func (s session) admin(ctx context.Context, path string) (*kube.Client, error) {
	admin, _, err := setup.Admin(ctx, etcdserverpb.NewKVClient(s.node.Conn), path)
	return admin, err
}

// requests returns the labeled Secrets. Until root has allowed any, it doesn't need Kubernetes.
func (s session) requests(ctx context.Context, path string) ([]*proto.DeclaredDatabase, error) {
	ctx, cancel := context.WithTimeout(ctx, requestsTimeout)
	defer cancel()
	permission, err := declared.Permission(ctx, s.api)
	if err != nil {
		return nil, err
	}

	if permission != nil {
		return s.listRequests(ctx, path, permission)
	}

	ctx, cancelHint := context.WithTimeout(ctx, hintTimeout)
	defer cancelHint()
	all, _ := s.listRequests(ctx, path, nil) // only a hint to run database allow
	return all, nil
}

func (s session) listRequests(
	ctx context.Context, path string, permission *proto.DatabasePermission,
) ([]*proto.DeclaredDatabase, error) {
	admin, err := s.admin(ctx, path)
	if err != nil {
		return nil, err
	}
	return declared.List(ctx, admin, permission)
}

// printRequests also names the namespaces' databases that nothing asks for, if the requests are complete.
func (s session) printRequests(all *proto.ListDatabasesResponse, complete bool) {
	if len(all.Requests) > 0 {
		fmt.Fprintln(s.Stdout, "\nSecrets that ask for a database:")
	}
	for _, r := range all.Requests {
		result := r.Message
		switch r.Reason {
		case "":
			result = "no result yet, which takes up to 90 s. After that, see journalctl -u kineshim-checks"
		case declared.Refused:
			result = "REFUSED: " + result
		}
		fmt.Fprintf(s.Stdout, "  %s/%s: %s\n", r.Namespace, r.Secret, termsafe.Line(result))
	}

	for _, d := range all.Databases {
		asksForIt := func(r *proto.DeclaredDatabase) bool { return r.Namespace == d.Namespace && r.Database == d.Name }
		if complete && d.Namespace != "" && !slices.ContainsFunc(all.Requests, asksForIt) {
			fmt.Fprintf(s.Stdout, "No Secret in %s asks for %s, which is kept until you drop it.\n", d.Namespace, d.Name)
		}
	}
}

// checkUnrequested returns an error unless it finds that no Secret would create the database again.
func (s session) checkUnrequested(ctx context.Context, d *proto.DatabaseInfo, path string) error {
	if d.GetNamespace() == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestsTimeout)
	defer cancel()

	var names []string
	admin, err := s.admin(ctx, path)
	if err == nil {
		names, err = declared.AskingFor(ctx, admin, d.Namespace, d.Name)
	}
	if err != nil {
		return fmt.Errorf("nothing was changed: can't check whether a Secret asks for %s: %w. Run this where k3s is "+
			"running, or first take the database back with shimctl database create %[1]s --namespace ''", d.Name, err)
	}
	if len(names) > 0 {
		const maxNames = 5
		return fmt.Errorf("nothing was changed: the namespace %s still asks for %s, with the Secret %s. Remove that "+
			"from its chart or repository, or delete it, and run this again",
			d.Namespace, d.Name, strings.Join(abridge.List(names, maxNames), ", "))
	}
	return nil
}

// checkOwner notices a primary that has ignored --namespace.
func (s session) checkOwner(ctx context.Context, r *proto.CreateDatabaseRequest) error {
	if r.Namespace == nil {
		return nil
	}
	all, err := s.list(ctx)
	if err == nil && all.Find(r.Name).GetNamespace() != *r.Namespace {
		return errors.New("the database exists, but --namespace isn't in effect: " +
			"upgrade kineshim on both servers, and run this again")
	}
	return err
}
