package main

import (
	"fmt"
	"sync"
	"sync/atomic"

	"kineshim/integration/benchmark"
)

const (
	// valueBytes is the length of every value: that of a small Kubernetes object.
	valueBytes = 1024
	// listKeys are the keys below listPrefix at first, in listSpaces namespaces. They are read
	// only.
	listKeys   = 10_000
	listSpaces = 20
	listPrefix = "/registry/configmaps/"
	// fewPrefix has one of these namespaces.
	fewPrefix = listPrefix + "ns-07/"
	// pageKeys is a page of a list, as kube-apiserver's clients ask for.
	pageKeys = 500
	// poolKeys are the keys that are updated.
	poolKeys    = 4096
	watchPrefix = "/registry/services/"
	hotKey      = "/registry/leases/kube-system/kube-controller-manager"
	mostWorkers = 256
)

// keys is what the operations know about a system's content.
type keys struct {
	listed int // below listPrefix
	// Worker i of n has those of the pool with index ≡ i modulo n to itself, and its own view of
	// the hot key.
	pool [poolKeys]benchmark.Key
	hot  [mostWorkers]benchmark.Key

	// job has the keys of the operator's jobs.
	job []benchmark.Key

	fresh atomic.Int64 // numbers the keys to be created

	mu      sync.Mutex // guards created
	created []benchmark.Key
}

// push adds a key that may be deleted.
func (k *keys) push(key benchmark.Key) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.created = append(k.created, key)
}

// pop removes one, if there are any.
func (k *keys) pop() (benchmark.Key, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	last := len(k.created) - 1
	if last < 0 {
		return benchmark.Key{}, benchmark.ErrNothingLeft
	}
	key := k.created[last]
	k.created = k.created[:last]
	return key, nil
}

// listKey is the i-th key of the lists.
func listKey(i int) string {
	return fmt.Sprintf("%sns-%02d/config-%08x-%08d", listPrefix, i%listSpaces, mixed(i), i)
}

func poolKey(i int) string {
	return fmt.Sprintf("/registry/deployments/ns-%02d/app-%08x-%05d", i%50, mixed(i), i)
}

// freshKey returns a new key each time, spread over 100 namespaces.
func (k *keys) freshKey() string {
	i := int(k.fresh.Add(1))
	return fmt.Sprintf("/registry/pods/ns-%02d/pod-%08x-%08d", i%100, mixed(i), i)
}

// mixed scrambles numbers, so that keys aren't created in sorted order: Kubernetes names end in
// random letters.
func mixed(i int) uint32 {
	x := uint32(i) * 0x9e3779b1
	x ^= x >> 15
	return x * 0x85ebca77
}
