package images

import (
	"cmp"
	"context"
	"time"

	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"kineshim/workloads/kube"
)

const (
	// These are the defaults of k3s and of the kubelet.
	k3sImageDir      = "/var/lib/rancher/k3s/agent/containerd"
	defaultGCPercent = 85

	collectionTimeout = 5 * time.Second
)

// Collection returns when the local Node's kubelet deletes unused images: from that usage of the
// directory's file system. At 100, it never does. What can't be read is assumed to be the default.
func Collection(ctx context.Context, admin *kube.Client, node string) (dir string, percent int64) {
	ctx, cancel := context.WithTimeout(ctx, collectionTimeout)
	defer cancel()

	kubelet, err := readKubeletConfig(ctx, admin, node)
	if err != nil {
		return k3sImageDir, defaultGCPercent
	}
	percent = cmp.Or(kubelet.ImageGCHighThresholdPercent, defaultGCPercent)

	conn, err := kubelet.dial()
	if err != nil {
		return k3sImageDir, percent
	}
	defer conn.Close()

	if dir, err = (criStore{cri.NewImageServiceClient(conn)}).dir(ctx); err != nil {
		return k3sImageDir, percent
	}
	return dir, percent
}
