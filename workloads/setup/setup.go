// Package setup enables and disables moving pods. That needs the credentials of a cluster admin, which the
// daemon doesn't have.
package setup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/rootjob"
	"kineshim/internal/timers"
	"kineshim/proto"
	"kineshim/workloads/addons"
	"kineshim/workloads/hold"
	"kineshim/workloads/identity"
	"kineshim/workloads/images"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
)

const (
	// addonsTimeout is how long a new k3s may take to create CoreDNS and Traefik.
	addonsTimeout = 2 * time.Minute
	// retryEvery is the pause between attempts while k3s isn't ready.
	retryEvery = 3 * time.Second
)

// Setup is an operator's request.
type Setup struct {
	// Kubeconfig is the value of --kubeconfig.
	Kubeconfig string
	// Operator is the name for the history.
	Operator string
	// Out gets the progress.
	Out io.Writer
}

// Admin returns a client for the cluster that a datastore has, and its URL. path is the value of --kubeconfig.
func Admin(ctx context.Context, kv etcdserverpb.KVClient, path string) (*kube.Client, string, error) {
	config, err := kubeconfig.LoadFlag("/", path)
	if err != nil {
		return nil, "", err
	}
	admin, err := kube.New(config)
	if err != nil {
		return nil, "", err
	}
	return admin, config.Host, identity.RequireStoredIn(ctx, admin, kv)
}

// Job enables moving pods if kineshim init --k3s has asked for that. It retries until the request is
// fulfilled or withdrawn, because k3s may not be installed yet.
func (s Setup) Job() rootjob.Job {
	step := func(ctx context.Context, d *rootjob.Daemon) (bool, error) {
		if err := d.Refresh(ctx); err != nil {
			return false, err
		}
		requested, err := isRequested(ctx, d)
		if err != nil || !requested {
			return false, err
		}
		return false, s.Enable(ctx, d)
	}

	lastReason := ""
	printIfNew := func(err error) {
		if err.Error() != lastReason {
			lastReason = err.Error()
			fmt.Fprintln(s.Out, "waiting to enable moving pods:", lastReason)
		}
	}
	return rootjob.Job{Step: step, Every: retryEvery, RetryFor: rootjob.Forever, Retrying: printIfNew}
}

func isRequested(ctx context.Context, d *rootjob.Daemon) (bool, error) {
	request := &proto.WorkloadsRequest{OnlyRequested: true}
	report, err := rootjob.Call(ctx, d, proto.NewWorkloadsControlClient(d.Conn).Report, request)
	return report.GetRequested(), err
}

// Enable creates the service account, hands it to both servers, and spreads k3s's add-ons.
func (s Setup) Enable(ctx context.Context, d *rootjob.Daemon) error {
	admin, server, err := Admin(ctx, d.KV(), s.Kubeconfig)
	if err != nil {
		return err
	}
	account, err := identity.Create(ctx, admin, server)
	if err != nil {
		return err
	}
	encoded, err := json.Marshal(account)
	if err != nil {
		return err
	}

	// A new cluster also pulls images. This must precede setIdentity, which removes its request.
	isNew, err := isRequested(ctx, d)
	if err != nil {
		return err
	}
	if isNew {
		if err := images.Enable(ctx, d.KV()); err != nil {
			return err
		}
	}

	if err := s.setIdentity(ctx, d, encoded); err != nil {
		return err
	}
	fmt.Fprintln(s.Out, "Moving pods is enabled on both servers. To see what would move: shimctl workloads")
	return s.spreadAddons(ctx, admin)
}

func (s Setup) setIdentity(ctx context.Context, d *rootjob.Daemon, encoded []byte) error {
	request := &proto.SetIdentityRequest{Identity: encoded, Operator: s.Operator}
	if _, err := proto.NewWorkloadsControlClient(d.Conn).SetIdentity(ctx, request); err != nil {
		return d.Explain(d.Socket, err)
	}
	return nil
}

func (s Setup) spreadAddons(ctx context.Context, admin *kube.Client) error {
	notes, err := addons.Spread(ctx, admin)
	if errors.Is(err, addons.ErrNotYet) {
		fmt.Fprintln(s.Out, "Waiting for k3s to create CoreDNS and Traefik.")
	}
	for began := time.Now(); errors.Is(err, addons.ErrNotYet) && time.Since(began) < addonsTimeout; {
		timers.Sleep(ctx, retryEvery)
		notes, err = addons.Spread(ctx, admin)
	}

	for _, note := range notes {
		fmt.Fprintln(s.Out, note)
	}
	if err != nil {
		return fmt.Errorf("spread CoreDNS and Traefik: %w; run this command again", err)
	}
	return nil
}

// Disable stops both servers from moving pods, releases the held ones, and deletes the service account.
func (s Setup) Disable(ctx context.Context, d *rootjob.Daemon) error {
	if err := s.setIdentity(ctx, d, nil); err != nil {
		return err
	}
	fmt.Fprintln(s.Out, "Moving pods is disabled on both servers.")

	if err := s.cleanUp(ctx, d); err != nil {
		return fmt.Errorf("pods may still be held, and the service account kube-system/kineshim may still "+
			"exist: %w; run this command again", err)
	}
	return nil
}

func (s Setup) cleanUp(ctx context.Context, d *rootjob.Daemon) error {
	admin, _, err := Admin(ctx, d.KV(), s.Kubeconfig)
	if err != nil {
		return err
	}
	return errors.Join(hold.Release(ctx, admin), identity.Delete(ctx, admin))
}
