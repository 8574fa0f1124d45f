package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"go.etcd.io/etcd/client/v3/kubernetes"

	"kineshim/testkit/wait"
)

const (
	// fillInterval is the pause between two keys, long enough to read along.
	fillInterval = 300 * time.Millisecond
	retryAfter   = 20 * time.Millisecond
)

// fill writes numbered keys. The time that it prints for each includes all attempts.
func fill(ctx context.Context, c *kubernetes.Client, prefix, count string, timeout time.Duration, out io.Writer) error {
	keys, err := strconv.Atoi(count)
	if err != nil || keys < 1 {
		return fmt.Errorf("fill: the number of keys must be 1 or more, not %q", count)
	}

	for n := 1; n <= keys; n++ {
		if n > 1 && !wait.For(ctx, fillInterval) {
			return ctx.Err()
		}

		began := time.Now()
		if err := putWithRetries(ctx, c, prefix+strconv.Itoa(n), timeout); err != nil {
			return err
		}
		now := time.Now()
		fmt.Fprintf(out, "%s  wrote key %2d in %3d ms\n", now.Format("15:04:05.0"), n, now.Sub(began).Milliseconds())
	}
	return nil
}

// putWithRetries repeats a write that a failover has interrupted, as Kubernetes' controllers do.
func putWithRetries(ctx context.Context, c *kubernetes.Client, key string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for {
		err := put(ctx, c, key, "hello", io.Discard)
		if err == nil || !wait.For(ctx, retryAfter) {
			return err
		}
	}
}
