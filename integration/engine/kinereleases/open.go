//go:build !kine13 && !kine12 && !kine11 && !kine9

package main

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/k3s-io/kine/pkg/drivers"
	"github.com/k3s-io/kine/pkg/drivers/generic"
	_ "github.com/k3s-io/kine/pkg/drivers/pgsql" // registers postgres://
	"github.com/k3s-io/kine/pkg/server"
)

// open disables automatic compaction, and makes requested compactions remove everything that they
// name.
func open(ctx context.Context, dsn string) (server.Backend, error) {
	c := drivers.Config{
		Endpoint: dsn, CompactTimeout: 5 * time.Second, CompactBatchSize: 1000, PollBatchSize: 500,
		ConnectionPoolConfig: generic.ConnectionPoolConfig{MaxOpen: connections, MaxIdle: connections},
	}
	// Available since 0.16.6 and 0.17.3, and required there.
	if f := reflect.ValueOf(&c).Elem().FieldByName("PollInterval"); f.IsValid() {
		f.SetInt(int64(time.Second))
	}
	_, backend, err := drivers.New(ctx, new(sync.WaitGroup), &c)
	return backend, err
}
