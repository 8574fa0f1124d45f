package reload

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type testConfig struct {
	Port  int    `yaml:"port"`
	Limit int    `yaml:"limit"` // needs a restart
	Level string `yaml:"level"`
}

// daemon has a restartable port, which must not exceed the limit, and a level that changes in
// place.
type daemon struct {
	*Reloader[testConfig]
	file      testConfig
	fileErr   error
	override  int          // the port in the cluster settings
	forbidden atomic.Int64 // a port that can't be opened
	events    []string
	stop      func()
}

func (d *daemon) start() error {
	d.Reloader = New(d.file, Options[testConfig]{
		Load: func(context.Context) (testConfig, []string, error) { return d.file, nil, d.fileErr },
		Validate: func(c testConfig) error {
			if c.Port > c.Limit {
				return errors.New("too high")
			}
			return nil
		},
		Override: func(c testConfig) (testConfig, []string) {
			if d.override != 0 {
				c.Port = d.override
			}
			return c, nil
		},
		Log: slog.New(slog.DiscardHandler),
	})
	d.Add(Part[testConfig]{Keys: []string{"level"}, Apply: func(_ context.Context, c testConfig) error {
		d.events = append(d.events, c.Level)
		return nil
	}})
	stopPort, err := d.Restartable(func(context.Context) (func() error, error) {
		if int64(d.Current().Port) == d.forbidden.Load() {
			return nil, errors.New("permission denied")
		}
		d.events = append(d.events, "open")
		return func() error { d.events = append(d.events, "close"); return nil }, nil
	}, "port")(context.Background())
	if err != nil {
		return err
	}
	stopReloads, err := d.Start(context.Background())
	d.stop = func() { _ = errors.Join(stopReloads(), stopPort()) } // neither can fail
	return err
}

func started(t *testing.T) *daemon {
	t.Helper()
	d := &daemon{file: testConfig{Port: 1, Limit: 5}}
	if err := d.start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.stop)
	d.events = nil
	return d
}

func TestReload_AppliesWhatItCan(t *testing.T) {
	const restart = "the service must be restarted to apply "
	for name, c := range map[string]struct {
		file, want testConfig
		events     []string
		lines      []string
	}{
		"nothing": {testConfig{1, 5, ""}, testConfig{1, 5, ""}, nil,
			[]string{"the running service already has this configuration"}},
		"one part": {testConfig{1, 5, "debug"}, testConfig{1, 5, "debug"}, []string{"debug"}, []string{"applied level"}},
		"some keys": {testConfig{2, 9, ""}, testConfig{2, 5, ""}, []string{"close", "open"},
			[]string{"applied port", restart + "limit"}},
		"a key that depends on a restart": {testConfig{7, 9, ""}, testConfig{1, 5, ""}, nil,
			[]string{restart + "port, limit"}},
	} {
		t.Run(name, func(t *testing.T) {
			d := started(t)
			d.file = c.file
			lines, err := d.Reload(t.Context())
			if err != nil || !slices.Equal(lines, c.lines) || d.Current() != c.want || !slices.Equal(d.events, c.events) {
				t.Errorf("output %q, error %v, configuration %v, events %v", lines, err, d.Current(), d.events)
			}
			if pending := c.file != c.want; pending != slices.Equal(d.Warnings(), c.lines[len(c.lines)-1:]) {
				t.Errorf("warnings: %q", d.Warnings())
			}
			if got, want := errors.Is(errors.Join(d.Problems()...), ErrRestartNeeded), c.file != c.want; got != want {
				t.Errorf("Problems() = %v; want ErrRestartNeeded: %v", d.Problems(), want)
			}
			d.file = testConfig{1, 5, ""}
			if _, err := d.Reload(t.Context()); err != nil || len(d.Warnings()) > 0 {
				t.Errorf("after reverting the file: %v, %q", err, d.Warnings())
			}
		})
	}
}

func TestRestartable_OnlyTheFileCanPreventAStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &daemon{file: testConfig{Port: 2}}
		d.forbidden.Store(2)
		if err := d.start(); err == nil {
			t.Error("started although the file's port is forbidden")
		}
		d = &daemon{file: testConfig{Port: 1}, override: 2}
		d.forbidden.Store(2)
		if err := d.start(); err != nil {
			t.Fatal(err)
		}
		defer d.stop()
		synctest.Wait()
		if w := d.Warnings(); len(w) != 1 || !strings.Contains(w[0], "permission denied") {
			t.Errorf("warnings: %q", w)
		}
		d.forbidden.Store(0)
		time.Sleep(retryDelay)
		synctest.Wait()
		if len(d.Warnings()) > 0 || !slices.Equal(d.events, []string{"open"}) {
			t.Errorf("after the retry: warnings %q, events %v", d.Warnings(), d.events)
		}
	})
}

func TestRequest_ReportsTheOutcome(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("long", 40))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := Request(t.Context(), dir, nil, &out); err == nil || !strings.Contains(err.Error(), "no service answers") {
		t.Errorf("without a service: %v", err)
	}
	d := started(t)
	stop, err := d.Listen(dir, nil)(t.Context())
	if err != nil || stop == nil {
		t.Fatalf("no socket: %v", err)
	}
	defer stop()
	d.file.Level, d.fileErr = "debug", errors.New("line 3: wrong")
	err = Request(t.Context(), dir, nil, &out)
	if err == nil || err.Error() != "nothing was changed: line 3: wrong" || d.Current().Level != "" {
		t.Errorf("an invalid file: %v, level %q", err, d.Current().Level)
	}
	d.fileErr = nil
	if err := Request(t.Context(), dir, errors.New("only valid with flags"), &out); err != nil ||
		out.String() != "applied level\n" {
		t.Errorf("a valid file: %v, %q", err, &out)
	}
}
