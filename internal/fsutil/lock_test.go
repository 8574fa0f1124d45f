package fsutil

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestLock_WaitsForTheHolderOrTheContext(t *testing.T) {
	dir := t.TempDir()
	open := func() *os.File {
		f, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	holder, waiter := open(), open()

	if err := TryLock(holder); err != nil {
		t.Fatal(err)
	}
	if err := TryLock(waiter); !errors.Is(err, ErrLocked) {
		t.Errorf("TryLock() = %v; want %v", err, ErrLocked)
	}

	synctest.Test(t, func(t *testing.T) {
		tooLong := errors.New("too long")
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, tooLong)
		defer cancel()
		if err := Lock(ctx, waiter); err != tooLong {
			t.Errorf("Lock() = %v; want %v", err, tooLong)
		}

		time.AfterFunc(time.Second, func() { holder.Close() })
		if err := Lock(t.Context(), waiter); err != nil {
			t.Errorf("Lock() = %v after the holder has closed its file", err)
		}
	})

	if err := TryLock(open()); !errors.Is(err, ErrLocked) {
		t.Errorf("TryLock() = %v after Lock; want %v", err, ErrLocked)
	}
}
