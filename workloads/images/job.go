package images

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/rootjob"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
	"kineshim/workloads/identity"
	"kineshim/workloads/kubeconfig"
)

// validFor lasts until the next run has ended.
const validFor = runTimeout + 5*time.Minute

var errDisabled = errors.New("pulling images isn't enabled: run sudo shimctl images enable")

// Server is the machine that this process runs on.
type Server struct {
	// Root is the directory below which k3s's files are.
	Root string
	// BackedUp returns the UIDs of the claims that have a backup.
	BackedUp func(context.Context, etcdserverpb.KVClient) (map[string]bool, error)
}

// Enable makes both servers pull images, unless that couldn't work.
func (s Server) Enable(ctx context.Context, kv etcdserverpb.KVClient) error {
	if _, err := kubeconfig.K3sClient(s.Root); err != nil {
		return fmt.Errorf("pulling images needs k3s on this server: %w", err)
	}

	account, err := identity.Load(ctx, kv)
	if err != nil {
		return err
	}
	if account == nil {
		return errors.New("moving pods isn't enabled: first run sudo shimctl workloads enable")
	}
	return Enable(ctx, kv)
}

// Job pulls the missing images, backs off after failures, and reports those only as health.ImageMissing.
func (s Server) Job() rootjob.Job {
	return rootjob.Job{Step: func(ctx context.Context, d *rootjob.Daemon) (bool, error) {
		missing, failure := s.pullIfEnabled(ctx, d, true)
		return false, d.Submit(ctx, validFor, condition(d.Self(), missing, failure))
	}}
}

// PullNow does the job's work without backing off. It fails unless all images are present.
func (s Server) PullNow(ctx context.Context, d *rootjob.Daemon) error {
	missing, failure := s.pullIfEnabled(ctx, d, false)
	result := condition(d.Self(), missing, failure)
	submitErr := d.Submit(ctx, validFor, result)
	if err := errors.Join(failure, submitErr); err != nil {
		return err
	}

	if len(missing) > 0 {
		hints := d.Say(health.Report{result})[0].Fallbacks
		return fmt.Errorf("%s lacks these images:\n  %s\n%s",
			d.Self(), strings.Join(missing, "\n  "), strings.Join(hints, "\n"))
	}
	return nil
}

func (s Server) pullIfEnabled(ctx context.Context, d *rootjob.Daemon, backOff bool) (missing []string, _ error) {
	enabled, err := Enabled(ctx, d.KV())
	if err != nil {
		return nil, err
	}
	if !enabled {
		return nil, errDisabled
	}
	if k, err := k3sconfig.Inspect(s.Root); err == nil && k3ssetup.RunsNoPods(k) { // it has no containerd
		return nil, nil
	}

	admin, err := kubeconfig.K3sClient(s.Root)
	if err != nil {
		return nil, err
	}
	backedUp, err := s.BackedUp(ctx, d.KV())
	if err != nil {
		return nil, err
	}
	return pullMissing(ctx, admin, d.Self(), backedUp, backOff)
}

func condition(self string, missing []string, err error) health.Condition {
	if err != nil && !errors.Is(err, errDisabled) {
		return health.Unsure(healthcode.ImageMissing, self, observed.CheckError{Err: err.Error()})
	}
	return health.FailIf(len(missing) > 0, healthcode.ImageMissing, self, observed.MissingImages{Lines: missing})
}
