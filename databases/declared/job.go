package declared

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/internal/health"
	"kineshim/internal/rootjob"
	pb "kineshim/proto"
	"kineshim/workloads/setup"
)

const (
	// attemptTimeout limits how long one pass over the requests can prolong the unit's run.
	attemptTimeout = time.Minute
	// pollEvery, with the timer's minute, leaves 20 of the promised 90 seconds for the work.
	pollEvery = 10 * time.Second
)

// Job handles the requests, with the admin's kubeconfig at that path. Until root has allowed any, it only
// asks this server's kineshim.
func Job(kubeconfig string) rootjob.Job {
	job := rootjob.CheckJob(func(ctx context.Context, d *rootjob.Daemon) (health.Report, bool, error) {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()

		settled, err := attempt(ctx, d, kubeconfig)
		if err != nil {
			err = fmt.Errorf("create the databases that Secrets ask for: %w", err)
		}
		return nil, settled, err
	})
	job.AlongsideEvery = pollEvery
	return job
}

func attempt(ctx context.Context, d *rootjob.Daemon, kubeconfig string) (settled bool, _ error) {
	api := pb.NewDatabasesClient(d.Conn)
	permission, err := Permission(ctx, api)
	if permission == nil {
		return true, err
	}

	// This also refuses a cluster that is stored elsewhere, whose namespaces only share their names with ours.
	admin, _, err := setup.Admin(ctx, d.KV(), kubeconfig)
	if errors.Is(err, fs.ErrNotExist) { // k3s has never started here
		return true, nil
	}
	if err != nil { // the other server's job does the work meanwhile
		return true, err
	}
	return Handler{admin, api}.HandleAll(ctx, permission)
}

// Permission returns nil if no namespace may ask for a database, and none owns one.
func Permission(ctx context.Context, api pb.DatabasesClient) (*pb.DatabasePermission, error) {
	permission, err := api.Permission(ctx, &pb.DatabasePermissionRequest{})
	if status.Code(err) == codes.Unimplemented { // 0.7.0
		return nil, nil
	}
	if len(permission.GetNamespaces()) == 0 && !permission.GetHasOwners() {
		return nil, err
	}
	return permission, nil
}
