// Package images pulls the images that this server needs to take over the other one's pods. It never
// deletes, pins or updates an image. See workloads/DESIGN.md.
package images

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"sync"
	"time"

	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"kineshim/internal/bytesize"
	"kineshim/internal/fsutil"
	"kineshim/internal/timers"
	"kineshim/workloads"
	"kineshim/workloads/kube"
	"kineshim/workloads/optin"
	"kineshim/workloads/rules"
)

const (
	// No pull starts later than startWindow after the first, so that a run ends within runTimeout.
	startWindow = 10 * time.Minute
	pullTimeout = 30 * time.Minute
	runTimeout  = startWindow + pullTimeout + time.Minute

	// Pulls leave the disk gcMarginPercent below the level at which the kubelet deletes images. They also
	// leave minFreePercent and minFreeBytes, which is at least twice the datastore's mark for a nearly full disk.
	// The kubelet frees only 5% of the disk, so with a margin that large, an aged disk never has space.
	gcMarginPercent, minFreePercent, minFreeBytes = 1, 15, 1 << 30
	// unpackFactor estimates an image's disk usage: containerd keeps it both compressed and unpacked.
	unpackFactor = 4
	spaceEvery   = 500 * time.Millisecond
)

// urlQuery matches the part of a registry's redirect that may have a signature.
var urlQuery = regexp.MustCompile(`\?[^\s"]+`)

// store is a container runtime's image store.
type store interface {
	inspect(ctx context.Context, name string) (present bool, architecture string, err error)
	pull(ctx context.Context, name string) error
	space(ctx context.Context) (fsutil.Usage, error)
}

type puller struct {
	store
	architecture string
	gcPercent    int64
	attemptsFile string
	backOff      bool
}

// pullMissing pulls what the local server lacks, one image at a time. It returns a line for each image that
// is still missing. With backOff, it doesn't repeat recent attempts. backedUp has the UIDs of the claims
// that have a backup.
func pullMissing(ctx context.Context, admin *kube.Client, server string, backedUp map[string]bool,
	backOff bool) (missing []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	cluster, err := workloads.Snapshot(ctx, admin)
	if err != nil {
		return nil, err
	}
	// Without the defaults, a pod gets its images once its claim has a backup. The recovery's forecast has the error.
	_ = optin.Read(ctx, admin, cluster)

	node := cluster.Server(server)
	if node == nil {
		return nil, fmt.Errorf("%s has no Node yet: see shimctl workloads", server)
	}
	kubelet, err := readKubeletConfig(ctx, admin, node.Name)
	if err != nil {
		return nil, err
	}
	conn, err := kubelet.dial()
	if err != nil {
		return nil, fmt.Errorf("connect to containerd: %w", err)
	}
	defer conn.Close()
	p := puller{
		store: criStore{cri.NewImageServiceClient(conn)}, architecture: node.Status.NodeInfo.Architecture,
		gcPercent: kubelet.ImageGCHighThresholdPercent, attemptsFile: attemptsFile, backOff: backOff,
	}
	return p.run(ctx, cluster.ImagesFor(node, backedUp))
}

func (p puller) run(ctx context.Context, wanted []rules.Image) (missing []string, err error) {
	began := time.Now()
	for _, image := range wanted {
		reason, err := p.ensure(ctx, image, began)
		if err != nil {
			return nil, err
		}
		if reason != "" {
			missing = append(missing, fmt.Sprintf("%.200q of %s: %.600s", image.Name, image.Workload, reason))
		}
	}
	return missing, nil
}

// ensure returns why the image isn't usable; "" if it is.
func (p puller) ensure(ctx context.Context, image rules.Image, began time.Time) (reason string, err error) {
	present, architecture, err := p.inspect(ctx, image.Name)
	if err == nil && !present {
		if reason, err = p.tryPull(ctx, image, began); err == nil {
			present, architecture, err = p.inspect(ctx, image.Name)
		}
	}
	switch {
	case err != nil || !present:
		return reason, err
	case architecture != "" && architecture != p.architecture:
		return fmt.Sprintf("it is built for %q, and this server is %s: publish it for both, and delete this copy "+
			"with k3s crictl rmi", architecture, p.architecture), nil
	}
	return "", nil
}

// tryPull returns the reason to report if the image is missing afterwards.
func (p puller) tryPull(ctx context.Context, image rules.Image, began time.Time) (reason string, err error) {
	all, err := loadAttempts(p.attemptsFile)
	last := all[image.Name]
	switch {
	case err != nil:
		return "", err
	case image.NeverPull:
		return "a pod has imagePullPolicy Never, so load it with k3s ctr images import", nil
	case p.backOff && time.Since(last.At) < last.Delay:
		return last.Reason, nil
	case time.Since(began) > startWindow:
		return "it is queued behind other images", nil
	}
	if err := p.requireSpace(ctx, unpackFactor*image.CompressedBytes); err != nil {
		return err.Error(), nil
	}
	// Recorded first, so that the delay also applies if this process is killed.
	delay := min(max(minDelay, 2*last.Delay), maxDelay)
	if err := all.record(p.attemptsFile, image.Name, delay, "its pull has not finished"); err != nil {
		return "", err
	}
	if err := p.pullWhileSpace(ctx, image.Name); err != nil {
		reason = urlQuery.ReplaceAllString(err.Error(), "")
		return reason, all.record(p.attemptsFile, image.Name, delay, reason)
	}
	reason = "it was pulled and then deleted, probably by the kubelet's image garbage collection"
	return reason, all.record(p.attemptsFile, image.Name, repullDelay, reason)
}

// pullWhileSpace cancels the pull if the image is larger than estimated.
func (p puller) pullWhileSpace(ctx context.Context, name string) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, stop := context.WithTimeoutCause(ctx, pullTimeout, fmt.Errorf("timeout after %v", pullTimeout))
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher.Go(func() {
		for timers.Sleep(ctx, spaceEvery) {
			if err := p.requireSpace(ctx, 0); err != nil {
				cancel(err)
			}
		}
	})
	if err := p.pull(ctx, name); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

func (p puller) requireSpace(ctx context.Context, needBytes int64) error {
	disk, err := p.space(ctx)
	if err != nil {
		return fmt.Errorf("measure the free disk space: %w", err)
	}
	needBytes += max(minFreeBytes, disk.Total/100*max(minFreePercent, 100-p.gcPercent+gcMarginPercent))
	switch {
	case disk.Free < needBytes:
		return fmt.Errorf("not enough disk space: a pull needs %s free, including a reserve. "+
			"To delete all unused images, even imported ones: sudo k3s crictl rmi --prune", bytesize.Format(needBytes))
	case disk.FreeInodes < disk.Inodes/100*minFreePercent:
		return fmt.Errorf("less than %d%% of the disk's inodes are free (df -i)", minFreePercent)
	}
	return nil
}
