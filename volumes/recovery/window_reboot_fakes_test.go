package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/process/service"
	"kineshim/restarts"
	"kineshim/workloads/rules"
)

// nightServer implements restarts.Server.
type nightServer struct {
	*night
	name string
}

func (n *night) view(self string) restarts.View {
	instances := map[string]string{"node1": fmt.Sprint(n.instance), "node2": "0"}
	return restarts.View{Cluster: "cluster", Self: self, Primary: "node2", Standby: "node1",
		Instances: instances, BootID: instances[self]}
}

func (s nightServer) View(context.Context) (restarts.View, error)             { return s.view(s.name), nil }
func (nightServer) RequireQuiet(context.Context) error                        { return nil }
func (nightServer) RequireStartable(context.Context, restarts.Action) error   { return nil }
func (nightServer) RequireUninhibited(context.Context, restarts.Action) error { return nil }
func (nightServer) Pods(context.Context) (*rules.Cluster, error)              { return nil, nil }

func (s nightServer) Work(context.Context, time.Time) (w restarts.Work, _ error) {
	if s.name == "node1" && s.instance == 0 {
		w.Action = restarts.Reboot
	}
	return w, nil
}

func (s nightServer) RequireHealthy(_ context.Context, ignore func(health.Condition) bool) error {
	failedBackup := s.backupFails && s.backupFailed && !ignore(health.Fail(healthcode.VolumeBackupFailed, "node1", nil))
	if !s.on || s.marked || failedBackup || time.Now().Before(s.sickUntil) {
		return errors.New("the cluster isn't healthy")
	}

	if s.name == "node1" {
		s.checkedAt = time.Now()
	}
	return nil
}

func (s nightServer) Begin(context.Context, restarts.Action) error {
	if s.name == "node2" {
		return errors.New("only node1 is to reboot")
	}

	needsBackup := !s.byOperator
	overdue := time.Since(s.backupBegan) >= 10*time.Minute
	backedUp := s.backups > 0 && s.runningBackups == 0 && !s.backupFailed && s.backupTakes < 10*time.Minute
	switch {
	case needsBackup != (s.backups > 0):
		s.t.Errorf("the reboot follows %d backups", s.backups)
	case s.runningBackups > 0 && !overdue:
		s.t.Error("the reboot doesn't wait for the backup")
	case backedUp && time.Since(s.backupEnded) > 4*time.Minute:
		s.t.Error("the backup isn't from just before the reboot")
	case time.Since(s.checkedAt) > 0:
		s.t.Error("the health wasn't checked just before the reboot")
	}

	s.logf("systemctl reboot: %v", s.begin)
	if errors.Is(s.begin, errJobKilled) {
		panic(errJobKilled)
	}
	if s.begin == nil {
		s.reboots++
		s.acceptedAt, s.byWindow = time.Now(), backedUp
		s.disturbed = s.disturbed || s.rebootDelay == never
	}
	return s.begin
}

var errRefused = fmt.Errorf("a program blocks it: %w", service.ErrRefused)

// nightKeys is the datastore.
type nightKeys struct {
	etcdserverpb.KVClient
	mu       sync.Mutex
	values   map[string]*mvccpb.KeyValue
	revision int64
	// saved is the state in which the window's reboot was recorded.
	saved map[string]*mvccpb.KeyValue
}

func (k *nightKeys) Range(_ context.Context, r *etcdserverpb.RangeRequest,
	_ ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	found := new(etcdserverpb.RangeResponse)
	if kv := k.values[string(r.Key)]; kv != nil {
		found.Kvs = append(found.Kvs, kv)
	}
	return found, nil
}

func (k *nightKeys) Txn(_ context.Context, r *etcdserverpb.TxnRequest,
	_ ...grpc.CallOption) (*etcdserverpb.TxnResponse, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	key := string(r.Compare[0].Key)
	if cmp.Or(k.values[key], new(mvccpb.KeyValue)).ModRevision != r.Compare[0].GetModRevision() {
		return &etcdserverpb.TxnResponse{}, nil
	}

	k.revision++
	k.values[key] = &mvccpb.KeyValue{Key: []byte(key), Value: r.Success[0].GetRequestPut().GetValue(),
		ModRevision: k.revision}
	if key == restarts.RebootKey {
		k.saved = maps.Clone(k.values)
	}
	return &etcdserverpb.TxnResponse{Succeeded: true}, nil
}

// restore goes back to the moment that is most likely to permit a recovery.
func (k *nightKeys) restore() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.saved != nil {
		k.values = maps.Clone(k.saved)
	}
}
