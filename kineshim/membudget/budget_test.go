package membudget

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/mem"
)

const (
	limit   = 8 << 20
	largest = 3 * limit
)

func TestBudget_DroppedResponseIsReleased(t *testing.T) {
	const size = 1 << 20
	b := New(size, size, DefaultStall)
	if b.Hold(mem.BufferSlice{make(mem.SliceBuffer, size)}, nil); b.Usage().Held != size {
		t.Fatalf("%+v", b.Usage())
	}
	for deadline := time.Now().Add(10 * time.Second); b.Usage().Held != 0; runtime.GC() {
		if time.Now().After(deadline) {
			t.Fatal("the response is still counted after garbage collection")
		}
	}
	pieces := mem.BufferSlice{make(mem.SliceBuffer, size), make(mem.SliceBuffer, 10), make(mem.SliceBuffer, size)}
	b.Hold(pieces, nil).Free()
	if n := b.Usage().Held; n != 0 {
		t.Errorf("%d bytes are counted after it was sent", n)
	}
}

// Requests of all sizes grow in steps, give up and read slowly. None fails unless it gives up, the
// limits hold throughout, and nothing leaks.
func TestBudget_RandomRequestsAllGetTheirTurn(t *testing.T) {
	response := make(mem.SliceBuffer, largest)
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			b := New(limit, largest, DefaultStall)
			var running sync.WaitGroup
			for n := range uint64(200) {
				random := rand.New(rand.NewPCG(seed, n))
				running.Go(func() {
					if err := randomRequest(t.Context(), b, random, response); err != nil {
						t.Errorf("seed %d, request %d: %v", seed, n, err)
					}
				})
			}
			running.Wait()
			if usage := b.Usage(); usage != (Usage{}) || len(b.ordinary.clients)+len(b.oversized.clients) > 0 {
				t.Errorf("seed %d: still in use: %+v", seed, usage)
			}
		})
	}
}

func randomRequest(ctx context.Context, b *Budget, random *rand.Rand, response mem.SliceBuffer) error {
	pause := func() { time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond) }
	pause()
	if random.IntN(5) == 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(random.IntN(20))*time.Second)
		defer cancel()
	}
	ctx, r := b.Reserve(ctx, Terms{Client: fmt.Sprint(random.IntN(10)), Stream: random.IntN(2) == 0})
	defer r.Release()
	steps, step := 1+random.Int64N(3), random.Int64N(limit>>random.IntN(9))
	err := Build(ctx, func(m *Meter) (err error) {
		for i := int64(0); i < steps && err == nil; i++ {
			err = m.Add(step)
		}
		return err
	})
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	if held := b.Usage().Held; held > limit+largest || steps*step >= LargeResponse && held < steps*step {
		return fmt.Errorf("%d bytes are held, with %d of this request", held, steps*step)
	}
	pause()
	sent := b.Hold(mem.BufferSlice{response[:steps*step]}, r)
	pause()
	sent.Free()
	return nil
}

func TestBudget_BehindAStalledOversizedResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(limit, largest, DefaultStall)
		claim := func(terms Terms, bytes int64) error {
			ctx, r := b.Reserve(t.Context(), terms)
			defer r.Release()
			return Claim(ctx, bytes)
		}
		stalled := b.Hold(mem.BufferSlice{make(mem.SliceBuffer, largest)}, nil)
		began := time.Now()
		if err := claim(Terms{Client: "list"}, limit/shares); err != nil || time.Since(began) > 0 {
			t.Errorf("an ordinary response: %v after %v", err, time.Since(began))
		}
		_, tooLarge := errors.AsType[*TooLargeError](claim(Terms{Client: "list"}, largest+1))
		if !tooLarge || time.Since(began) > 0 {
			t.Errorf("a response that can never fit: refused is %v after %v", tooLarge, time.Since(began))
		}
		if err := claim(Terms{Client: "list"}, limit); err != ErrExhausted || time.Since(began) != DefaultStall {
			t.Errorf("an oversized response: %v after %v", err, time.Since(began))
		}
		time.AfterFunc(time.Hour, stalled.Free)
		if err := claim(Terms{Client: "watch", Stream: true}, limit); err != nil || time.Since(began) < time.Hour {
			t.Errorf("a watch: %v after %v", err, time.Since(began))
		}
	})
}
