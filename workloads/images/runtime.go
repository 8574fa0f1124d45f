package images

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"kineshim/internal/fsutil"
	"kineshim/workloads/kube"
)

const k3sSocket = "/run/k3s/containerd/containerd.sock"

// kubeletConfig is a part of a running kubelet's configuration.
type kubeletConfig struct {
	ContainerRuntimeEndpoint, ImageServiceEndpoint string
	ImageGCHighThresholdPercent                    int64
}

func readKubeletConfig(ctx context.Context, admin *kube.Client, node string) (kubeletConfig, error) {
	r, err := kube.Get[struct{ KubeletConfig kubeletConfig }](ctx, admin, kube.Nodes, node+"/proxy/configz")
	if err != nil {
		return kubeletConfig{}, err
	}
	return r.KubeletConfig, nil
}

func (k kubeletConfig) dial() (*grpc.ClientConn, error) {
	socket := strings.TrimPrefix(cmp.Or(k.ImageServiceEndpoint, k.ContainerRuntimeEndpoint, k3sSocket), "unix://")
	return grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
}

// criStore makes the kubelet's own calls, so registries.yaml and k3s's proxy settings apply.
type criStore struct{ cri.ImageServiceClient }

func (s criStore) inspect(ctx context.Context, name string) (present bool, architecture string, err error) {
	r, err := s.ImageStatus(ctx, &cri.ImageStatusRequest{Image: &cri.ImageSpec{Image: name}, Verbose: true})
	if err != nil {
		return false, "", fmt.Errorf("look up an image in containerd: %w", err)
	}
	var info struct{ ImageSpec struct{ Architecture string } }
	_ = json.Unmarshal([]byte(r.Info["info"]), &info) // optional, and other runtimes have other formats
	return r.Image != nil, info.ImageSpec.Architecture, nil
}

func (s criStore) pull(ctx context.Context, name string) error {
	if _, err := s.PullImage(ctx, &cri.PullImageRequest{Image: &cri.ImageSpec{Image: name}}); err != nil {
		return errors.New(status.Convert(err).Message())
	}
	return nil
}

func (s criStore) space(ctx context.Context) (fsutil.Usage, error) {
	dir, err := s.dir(ctx)
	if err != nil {
		return fsutil.Usage{}, err
	}
	return fsutil.SpaceOf(dir)
}

// dir returns a directory on the file system that has the images.
func (s criStore) dir(ctx context.Context) (string, error) {
	r, err := s.ImageFsInfo(ctx, &cri.ImageFsInfoRequest{})
	if err != nil {
		return "", err
	}
	if len(r.ImageFilesystems) == 0 {
		return "", errors.New("containerd reports no file system for images")
	}
	return r.ImageFilesystems[0].GetFsId().GetMountpoint(), nil
}
