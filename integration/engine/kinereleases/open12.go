//go:build kine12 || kine11 || kine9

package main

import (
	"context"
	"strings"

	"github.com/k3s-io/kine/pkg/drivers/generic"
	"github.com/k3s-io/kine/pkg/drivers/pgsql"
	"github.com/k3s-io/kine/pkg/server"
	"github.com/k3s-io/kine/pkg/tls"
)

func open(ctx context.Context, dsn string) (server.Backend, error) {
	pool := generic.ConnectionPoolConfig{MaxOpen: connections, MaxIdle: connections}
	return pgsql.New(ctx, strings.TrimPrefix(dsn, "postgres://"), tls.Config{}, pool, nil)
}
