//go:build !older

package testserver

import (
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// RunEtcd starts a fresh store, and returns a client that records its requests.
func RunEtcd(t T, tweaks ...func(*embed.Config)) *kubernetes.Client {
	t.Helper()
	var cfg embed.Config
	for _, tweak := range tweaks {
		tweak(&cfg)
	}

	client := start(t, &cfg)
	recorder := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.KV = storagetesting.NewKVRecorder(client.KV, recorder)
	client.Kubernetes = recorder
	return client
}
