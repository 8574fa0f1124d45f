package e2e

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/wait"
)

// ledger is a load whose keys depend only on how many steps each writer has taken. So any moment
// of it can be checked completely, also after writes were lost on purpose.
type ledger struct {
	mu sync.Mutex
	// acks has each writer's acknowledged steps, in order of time.
	acks [ledgerWriters][]ledgerAck
}

type ledgerAck struct {
	at   time.Time
	step int
}

const ledgerWriters, ledgerKeys = 4, 23

func ledgerPrefix(writer int) string { return fmt.Sprintf("/ledger/%d/", writer) }

// ledgerStep returns the keys that a step puts, and the one that it deletes.
func ledgerStep(writer, step int) (puts map[string]string, deleted string) {
	key := func(n int) string { return ledgerPrefix(writer) + strconv.Itoa(n%ledgerKeys) }
	return map[string]string{
		ledgerPrefix(writer) + "step": strconv.Itoa(step),
		key(step):                     strings.Repeat(fmt.Sprintf("\x00\xff%d", step), step%200),
	}, key(step + 1 + step%7)
}

// run writes until stop is called.
func (l *ledger) run(t *testing.T, r *rig) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for writer := range ledgerWriters {
		writers.Go(func() {
			for wait.For(ctx, 10*time.Millisecond) {
				l.write(ctx, r.clients[cluster.DataNodes[writer%2]], writer)
			}
		})
	}
	stop = func() { cancel(); writers.Wait() }
	t.Cleanup(stop)
	return stop
}

// write tries the writer's next step. Errors are expected while nodes fail.
func (l *ledger) write(ctx context.Context, c *clientv3.Client, writer int) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	counter := ledgerPrefix(writer) + "step"
	got, err := c.Get(ctx, counter)
	if err != nil {
		return
	}
	step, revision := 0, int64(0)
	for _, kv := range got.Kvs {
		step, _ = strconv.Atoi(string(kv.Value)) // check finds a wrong value
		revision = kv.ModRevision
	}
	puts, deleted := ledgerStep(writer, step+1)
	ops := []clientv3.Op{clientv3.OpDelete(deleted)}
	for key, value := range puts {
		ops = append(ops, clientv3.OpPut(key, value))
	}
	done, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(counter), "=", revision)).Then(ops...).Commit()
	if err == nil && done.Succeeded {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.acks[writer] = append(l.acks[writer], ledgerAck{time.Now(), step + 1})
	}
}

// stepAt returns a writer's last step that was acknowledged by a time.
func (l *ledger) stepAt(writer int, at time.Time) (step int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.acks[writer] {
		if !a.at.After(at) {
			step = a.step
		}
	}
	return step
}

// check verifies that the cluster has the keys of a moment between two times.
func (l *ledger) check(t *testing.T, r *rig, from, to time.Time) {
	t.Helper()
	for writer := range ledgerWriters {
		got := map[string]string{}
		r.eventually(t, "read the ledger", func(ctx context.Context) error {
			all, err := r.clients[cluster.A].Get(ctx, ledgerPrefix(writer), clientv3.WithPrefix())
			for i := 0; err == nil && i < len(all.Kvs); i++ {
				got[string(all.Kvs[i].Key)] = string(all.Kvs[i].Value)
			}
			return err
		})
		steps, _ := strconv.Atoi(got[ledgerPrefix(writer)+"step"])
		least, most := l.stepAt(writer, from), l.stepAt(writer, to)+1 // one may have been in flight
		if steps < least || steps > most || least == 0 {
			t.Errorf("writer %d is at step %d, want %d to %d", writer, steps, least, most)
		}
		want := map[string]string{}
		for step := 1; step <= steps; step++ {
			puts, deleted := ledgerStep(writer, step)
			maps.Copy(want, puts)
			delete(want, deleted)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("writer %d at step %d:\n%s", writer, steps, diff)
		}
	}
}
