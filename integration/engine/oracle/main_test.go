package oracle

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"testing"

	"kineshim/testkit/enginehost"
)

const (
	// checksEnv sets how many sequences the random tests run together.
	checksEnv = "ORACLE_CHECKS"
	// defaultChecks is for each change; make soak runs many more.
	defaultChecks = 250
	// makers is how many etcds are started in advance: their elections take up to 0.7 s, but hardly
	// any CPU time.
	makers = 8
)

func checks() int {
	if n, err := strconv.Atoi(os.Getenv(checksEnv)); err == nil {
		return n
	}
	return defaultChecks
}

var (
	etcds = sync.OnceValue(func() *pool {
		p := newPool(makers, newEtcd)
		atEnd(func() error { p.close(); return nil })
		return p
	})
	farms = map[string]func() (*enginehost.Farm, error){"native": farmOnce("native"), "kine": farmOnce("kine")}
	// fresh are our endpoints on empty databases, started in advance.
	fresh = map[string]func() (*pool, error){"native": freshOnce("native"), "kine": freshOnce("kine")}
)

func farmOnce(name string) func() (*enginehost.Farm, error) {
	return sync.OnceValues(func() (*enginehost.Farm, error) {
		f, err := enginehost.NewFarm(engines[name],
			slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
		if err == nil {
			atEnd(f.Close)
		}
		return f, err
	})
}

func freshOnce(name string) func() (*pool, error) {
	return sync.OnceValues(func() (*pool, error) {
		f, err := farms[name]()
		if err != nil {
			return nil, err
		}
		p := newPool(2, func() (*system, error) { return newEngine(f, name, false) })
		atEnd(func() error { p.close(); return nil })
		return p, nil
	})
}

var ends struct {
	sync.Mutex
	all []func() error
}

// atEnd runs f after all tests, in reverse order.
func atEnd(f func() error) {
	ends.Lock()
	defer ends.Unlock()
	ends.all = append(ends.all, f)
}

func TestMain(m *testing.M) {
	code := m.Run()
	var errs []error
	for i := len(ends.all) - 1; i >= 0; i-- {
		errs = append(errs, ends.all[i]())
	}
	if err := errors.Join(errs...); err != nil {
		fmt.Fprintln(os.Stderr, "clean up:", err)
		code = max(code, 1)
	}
	os.Exit(code)
}
