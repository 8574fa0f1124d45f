package main

import (
	"context"
	"errors"
	"maps"

	"kineshim/testkit/pgtest"
)

// kineDatabase is the name that k3s gives it.
const kineDatabase = "kubernetes"

// kine is plain kine on a PostgreSQL with a synchronous standby.
type kine struct {
	servers
	dir    string
	pair   *pgtest.Pair
	listen string
}

func startKine(ctx context.Context, dir string) (system, error) {
	pair, err := pgtest.StartPair(dir, "jit=off", "log_checkpoints=on")
	if err != nil {
		return nil, err
	}
	h := &kine{servers: servers{}, dir: dir, pair: pair}
	if err = pair.Primary.CreateDatabase(kineDatabase); err == nil {
		h.listen, err = h.serve(ctx, "kine")
	}
	return h, err
}

// serve starts a kine process and waits until it responds.
func (h *kine) serve(ctx context.Context, name string) (string, error) {
	free, err := freeAddresses(1)
	if err != nil {
		return "", err
	}
	if err := h.start(h.dir, name, "kineserver", "--listen", free[0], "--dsn",
		h.pair.Primary.DSN(kineDatabase)); err != nil {
		return "", err
	}
	return free[0], waitServing(ctx, free[0])
}

func (h *kine) address(context.Context) (string, error) { return h.listen, nil }

// other starts another kine for as long as it is needed: it polls for every write, and would slow
// down all other lines.
func (h *kine) other(ctx context.Context) (string, func(), error) {
	const name = "other-kine"
	address, err := h.serve(ctx, name)
	return address, func() {
		if child := h.servers[name]; child != nil {
			_ = child.Stop(stopWithin) // it exits with this process at the latest
			delete(h.servers, name)
		}
	}, err
}

func (h *kine) processes() map[string][]int {
	out := h.servers.processes()
	maps.Copy(out, map[string][]int{"postgres primary": h.pair.Primary.Processes(),
		"postgres standby": h.pair.Standby.Processes()})
	return out
}

func (h *kine) problem(ctx context.Context) string { return unhealthy(ctx, h.listen) }

func (h *kine) close() error { return errors.Join(h.servers.close(), h.pair.Remove()) }
