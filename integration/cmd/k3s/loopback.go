package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
)

// serveLoopback makes the API available on loopback at https-listen-port plus one, and returns that address.
// In k3s, the API server itself listens there, and https-listen-port is the proxy.
func (s *server) serveLoopback(ctx context.Context) (string, error) {
	port, err := strconv.Atoi(s.config.port())
	if err != nil {
		return "", fmt.Errorf("https-listen-port: %w", err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port+1))
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { _ = ln.Close() })

	go func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				s.fail(err)
				return
			}
			go forward(client, "127.0.0.1:"+s.config.port())
		}
	}()
	return ln.Addr().String(), nil
}

// forward copies in both directions until either side closes its connection.
func forward(client net.Conn, address string) {
	defer client.Close()
	backend, err := net.Dial("tcp", address)
	if err != nil {
		return
	}

	go func() {
		defer backend.Close()
		_, _ = io.Copy(backend, client)
	}()
	_, _ = io.Copy(client, backend)
}
