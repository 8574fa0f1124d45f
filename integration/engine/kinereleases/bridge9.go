//go:build kine9

package main

import "github.com/k3s-io/kine/pkg/server"

func bridge(b server.Backend) *server.KVServerBridge { return server.New(b, "http") }
