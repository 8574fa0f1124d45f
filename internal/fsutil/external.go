package fsutil

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"syscall"
	"time"
)

// The functions in this file are for files that the configuration names. Those may be on a network
// mount whose server is down, where a call neither fails nor returns.

const (
	// ExternalTimeout is far longer than a busy local disk takes.
	ExternalTimeout = 5 * time.Second
	// PollTimeout is for a check that is repeated anyway, and that others wait for.
	PollTimeout = 200 * time.Millisecond
)

// ErrStalled is wrapped by the error for a call that has timed out.
var ErrStalled = errors.New("the file system doesn't respond")

// stalled counts the calls that have timed out and not yet returned, by operation and path.
var stalled = struct {
	sync.Mutex
	calls map[string]int
}{calls: map[string]int{}}

// Within runs an operation on a path, and abandons it after the timeout. Until it returns, the same
// operation on that path fails at once, so that blocked threads don't pile up.
func Within[T any](timeout time.Duration, op, path string, f func(path string) (T, error)) (T, error) {
	var (
		value, none T
		err         error
	)
	key, done, abandoned := op+" "+path, make(chan struct{}), false
	stalled.Lock()
	blocked := stalled.calls[key] > 0
	stalled.Unlock()
	if !blocked {
		go func() {
			value, err = f(path)
			stalled.Lock()
			defer stalled.Unlock()
			if close(done); abandoned {
				stalled.calls[key]--
			}
		}()
		select {
		case <-done:
		case <-time.After(timeout):
		}
	}
	stalled.Lock()
	defer stalled.Unlock()
	select {
	case <-done:
		return value, err
	default:
	}
	if abandoned = !blocked; abandoned {
		stalled.calls[key]++
	}
	return none, &fs.PathError{Op: op, Path: path, Err: ErrStalled}
}

// ReadExternal is os.ReadFile with a timeout.
func ReadExternal(path string) ([]byte, error) {
	return Within(ExternalTimeout, "read", path, os.ReadFile)
}

// ReadKeyPair is tls.LoadX509KeyPair with timeouts. Its errors name the files.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadExternal(certFile)
	key, keyErr := ReadExternal(keyFile)
	if err := errors.Join(err, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return pair, fmt.Errorf("%s with %s: %w", certFile, keyFile, err)
	}
	return pair, nil
}

// ProbeProgram returns an error if starting a program would hang. That would suspend the thread in
// vfork, and with it the whole process at its next garbage collection. Other errors are left to exec.
func ProbeProgram(path string) error {
	_, err := Within(ExternalTimeout, "open", path, func(path string) (struct{}, error) {
		f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		if err == nil {
			err = f.Close()
		}
		return struct{}{}, err
	})
	if errors.Is(err, ErrStalled) {
		return err
	}
	return nil
}
