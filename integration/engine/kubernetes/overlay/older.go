//go:build older

package testserver

import (
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// NewTestConfig returns a configuration for RunEtcd.
func NewTestConfig(T) *embed.Config { return &embed.Config{} }

// RunEtcd starts a fresh store, and returns a client that records its requests.
func RunEtcd(t T, cfg *embed.Config) *kubernetes.Client {
	t.Helper()
	client := start(t, cfg)
	client.KV = storagetesting.NewKVRecorder(client.KV)
	client.Kubernetes = storagetesting.NewKubernetesRecorder(client.Kubernetes)
	return client
}
