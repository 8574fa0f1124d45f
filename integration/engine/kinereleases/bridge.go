//go:build !kine11 && !kine9

package main

import (
	"time"

	"github.com/k3s-io/kine/pkg/server"
)

func bridge(b server.Backend) *server.KVServerBridge {
	return server.New(b, "http", 5*time.Second, "3.6.11")
}
