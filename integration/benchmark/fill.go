package benchmark

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"kineshim/testkit/wait"
)

const (
	fillWorkers = 64
	// fillTries limits the attempts to write one key. Retries cover errors right after startup.
	fillTries = 20
	fillPause = 50 * time.Millisecond
)

// Fill writes n keys, which key returns by their number, with random values.
func (s *Server) Fill(ctx context.Context, n, valueBytes int, key func(i int) *Key) error {
	writing, ctx := errgroup.WithContext(ctx)
	writing.SetLimit(fillWorkers)
	for i := range n {
		writing.Go(func() error {
			k := key(i)
			err := k.Put(ctx, s.KV(i), RandomValue(valueBytes))
			for try := 1; err != nil && try < fillTries && wait.For(ctx, fillPause); try++ {
				err = k.Put(ctx, s.KV(i), RandomValue(valueBytes))
			}
			if err != nil {
				return fmt.Errorf("write %s: %w", k.Name, err)
			}
			return nil
		})
	}
	return writing.Wait()
}

// random is long enough to cut many different, incompressible values from.
var random = func() []byte {
	b := make([]byte, 8<<20)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b) // never fails
	return b
}()

// RandomValue returns one of about 8 million values. It must not be changed.
func RandomValue(bytes int) []byte {
	i := rand.IntN(len(random) - bytes)
	return random[i : i+bytes]
}
