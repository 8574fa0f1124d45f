package declared

import (
	"cmp"
	"context"
	"slices"

	core "k8s.io/api/core/v1"

	pb "kineshim/proto"
	"kineshim/workloads/kube"
)

// List returns the requests that the job handles, with their last outcome. After an error, it returns those that
// it has read. Their texts are untrusted.
func List(
	ctx context.Context, admin *kube.Client, permission *pb.DatabasePermission,
) (all []*pb.DeclaredDatabase, _ error) {
	requests, err := listRequests(ctx, admin, "")
	if err != nil {
		return nil, err
	}
	requests = queue(requests, permission)
	slices.SortFunc(requests, func(a, b request) int {
		return cmp.Or(cmp.Compare(a.namespace, b.namespace), cmp.Compare(a.name, b.name))
	})

	for _, r := range requests {
		o := refused(r.problem)
		if r.problem == "" {
			event, err := find[core.Event](ctx, admin, events.In(r.namespace), r.eventName())
			if err != nil {
				return all, err
			}
			event = cmp.Or(event, new(core.Event))
			o = outcome{shorten(event.Reason), shorten(event.Message)}
		}
		all = append(all, &pb.DeclaredDatabase{
			Namespace: r.namespace, Secret: r.name, Database: r.database, Reason: o.reason, Message: o.message,
		})
	}
	return all, nil
}

// AskingFor returns the names of the Secrets in a namespace that ask for the database, even if they are refused.
func AskingFor(ctx context.Context, admin *kube.Client, namespace, database string) (names []string, _ error) {
	all, err := listRequests(ctx, admin, namespace)
	for _, r := range all {
		if r.database == database {
			names = append(names, r.name)
		}
	}
	return names, err
}
