//go:build kine13

package main

import (
	"context"

	"github.com/k3s-io/kine/pkg/drivers"
	"github.com/k3s-io/kine/pkg/drivers/generic"
	_ "github.com/k3s-io/kine/pkg/drivers/pgsql" // registers postgres://
	"github.com/k3s-io/kine/pkg/server"
)

func open(ctx context.Context, dsn string) (server.Backend, error) {
	_, backend, err := drivers.New(ctx, &drivers.Config{
		Endpoint: dsn, ConnectionPoolConfig: generic.ConnectionPoolConfig{MaxOpen: connections, MaxIdle: connections},
	})
	return backend, err
}
