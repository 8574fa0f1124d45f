package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/volumes"
)

// watchedFile returns the name of the file that kineshim-volumes.path watches.
func watchedFile(t *testing.T) string {
	unit, err := os.ReadFile("../../deploy/systemd/kineshim-volumes.path")
	if err != nil {
		t.Fatal(err)
	}
	_, name, _ := strings.Cut(string(unit), "PathChanged=/run/kineshim/")
	return strings.TrimSpace(name)
}

func TestWaker_StartsOnlySourceUntilItAnswers(t *testing.T) {
	name := watchedFile(t)
	for what, c := range map[string]struct {
		request
		readErr error
		want    bool
	}{
		"the other server asks":   {request: request{AskedBy: "node2"}, want: true},
		"0.7.0 asks":              {want: true},
		"this server asks":        {request: request{AskedBy: "node1"}},
		"the job has answered":    {request: request{AskedBy: "node2", Answer: answer{Updates: 1}}},
		"the datastore is broken": {readErr: errors.New("unavailable")},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			c.Asked = time.Now()
			kv := simulatedKey{read: func() (string, error) {
				encoded, err := json.Marshal(c.request)
				return string(encoded), errors.Join(err, c.readErr)
			}}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go volumes.Waker{KV: kv, Self: "node1", RunDir: dir, Log: slog.New(slog.DiscardHandler)}.Run(ctx)

			wakesWithin := func(limit time.Duration) bool {
				time.Sleep(limit)
				synctest.Wait()
				return os.Remove(filepath.Join(dir, name)) == nil
			}
			for _, attempt := range []string{"first", "second"} {
				if got := wakesWithin(3 * time.Second); got != c.want {
					t.Errorf("%s: the %s attempt has woken the job: %t; want %t", what, attempt, got, c.want)
				}
			}

			wakesWithin(volumes.MoveSilenceLimit)
			if wakesWithin(time.Minute) {
				t.Errorf("%s: the job is woken for a move that has given up", what)
			}
		})
	}
}
