package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	pb "kineshim/proto"
	"kineshim/volumes"
	"kineshim/volumes/restore"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

var errBroken = errors.New("the link is broken")

// stage serves facts to a Recoverer. It is read-only, so no attempt may get past its downloads.
// The claims data and media are two applications, of which data is the smaller one.
type stage struct {
	etcdserverpb.KVClient
	*facts
	*Recoverer

	// openErr is the result of Open, and extract is that of a claim's download.
	openErr error
	extract func(ctx context.Context, claim string) error

	started time.Time
	logMu   sync.Mutex
	// log has the times of the calls of Open under "", and of the downloads by claim.
	log map[string][]time.Duration
}

func newStage(t *testing.T) *stage {
	s := &stage{facts: twoPods(), started: time.Now(), log: map[string][]time.Duration{}}
	s.web().Labels = nil
	s.own.Status.Conditions = []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}}
	s.other.Annotations[rules.ServerAnnotation] = "node1"

	storage := t.TempDir()
	for i := range s.volumes {
		v := &s.volumes[i]
		v.PVC.Namespace, v.PVC.Name, v.PVC.UID, v.PVC.Spec.VolumeName = v.Namespace, v.Name, types.UID(v.UID), v.Name
		v.PV = localPV(v.PVC, filepath.Join(storage, v.Name))
		s.catalog[v.UID].Last.Bytes = int64(100 * (i + 1))
	}

	client, err := kube.New(&rest.Config{Host: "http://kubernetes.invalid", Transport: s})
	if err != nil {
		t.Fatal(err)
	}
	host := volumes.Host{Server: "node2", StateDir: t.TempDir(), Allowed: []string{storage}}
	s.Recoverer = &Recoverer{
		Restorer: restore.Restorer{Host: host, Kube: client, KV: s}, Open: s.open,
		Snapshot: func(context.Context) (*rules.Cluster, error) {
			return &rules.Cluster{Nodes: s.cluster.Nodes, Pods: s.cluster.Pods}, nil
		},
		Loss: func(context.Context) (*pb.LossVerdict, error) { return s.verdict, nil },
	}
	return s
}

func localPV(claim *core.PersistentVolumeClaim, dir string) *core.PersistentVolume {
	onNode1 := core.NodeSelectorRequirement{Key: core.LabelHostname, Operator: "In", Values: []string{"node1"}}
	return &core.PersistentVolume{Name: claim.Name, Spec: core.PersistentVolumeSpec{
		ClaimRef:               &core.ObjectReference{UID: claim.UID},
		PersistentVolumeSource: core.PersistentVolumeSource{Local: &core.LocalVolumeSource{Path: dir}},
		NodeAffinity: &core.VolumeNodeAffinity{Required: &core.NodeSelector{
			NodeSelectorTerms: []core.NodeSelectorTerm{{MatchExpressions: []core.NodeSelectorRequirement{onNode1}}},
		}},
	}}
}

func (s *stage) RoundTrip(r *http.Request) (*http.Response, error) {
	type fields = map[string]any
	result := map[string]any{
		"nodes": fields{"items": s.cluster.Nodes}, "node1": s.other, "pods": fields{"items": s.cluster.Pods},
		"persistentvolumeclaims": fields{"items": []any{s.volumes[0].PVC, s.volumes[1].PVC}},
		"persistentvolumes":      fields{"items": []any{s.volumes[0].PV, s.volumes[1].PV}},
	}[path.Base(r.URL.Path)]
	if strings.Contains(r.URL.Path, "/leases/") {
		result = fields{"spec": fields{"renewTime": metav1.NewMicroTime(s.renewed)}}
	}

	response := httptest.NewRecorder()
	if result == nil {
		response.WriteHeader(http.StatusNotFound)
		return response.Result(), nil
	}
	err := json.NewEncoder(response).Encode(result)
	return response.Result(), err
}

func (s *stage) Range(_ context.Context, r *etcdserverpb.RangeRequest, _ ...grpc.CallOption) (
	*etcdserverpb.RangeResponse, error) {
	response := &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{Revision: 1}}
	if string(r.Key) != volumes.CatalogPrefix {
		return response, nil
	}

	for uid, e := range s.catalog {
		value, err := json.Marshal(e)
		if err != nil {
			return nil, err
		}
		response.Kvs = append(response.Kvs, &mvccpb.KeyValue{Key: []byte(volumes.CatalogPrefix + uid), Value: value})
	}
	return response, nil
}

func (s *stage) open(_ context.Context, downloaded func(int64)) (Destination, error) {
	s.note("")
	d := Destination{Backups: s.lastBackups(candidate{claims: s.volumes}), Close: func() error { return nil },
		Out: io.Discard,
		Extract: func(ctx context.Context, b volumes.Backup, _ string) error {
			s.note(b.Name)
			downloaded(b.Bytes * 2 / 5)
			return s.extract(ctx, b.Name)
		}}
	return d, s.openErr
}

func (s *stage) note(claim string) {
	s.logMu.Lock()
	defer s.logMu.Unlock()
	s.log[claim] = append(s.log[claim], time.Since(s.started))
}

// gaps returns the times between the entries of a log.
func (s *stage) gaps(claim string) (all []time.Duration) {
	s.logMu.Lock()
	defer s.logMu.Unlock()
	for i := 1; i < len(s.log[claim]); i++ {
		all = append(all, s.log[claim][i]-s.log[claim][i-1])
	}
	return all
}

// keepRunning calls Run every 15 s, until the time is up.
func (s *stage) keepRunning(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(firstRetry) {
		_ = s.Run(ctx) // every attempt fails
	}
}

// mediaTakesForever fails each download of data.
func mediaTakesForever(ctx context.Context, claim string) error {
	if claim == "media" {
		<-ctx.Done()
	}
	return errBroken
}

func TestRecoverer_RetriesEachMinuteWhileTheDestinationIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		s.volumes[1].PVC.Annotations, s.openErr = nil, errBroken
		s.keepRunning(t.Context(), 22*time.Minute)

		if gaps := s.gaps(""); len(gaps) < 21 || slices.Max(gaps) != time.Minute {
			t.Errorf("the attempts are %v apart; want up to a minute", gaps)
		}
	})
}

func TestRecoverer_BacksOffAfterFailedDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		s.volumes[1].PVC.Annotations, s.extract = nil, mediaTakesForever
		s.keepRunning(t.Context(), 9*time.Minute)

		want := []time.Duration{15 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 4 * time.Minute}
		if got := s.gaps("data"); !slices.Equal(got, want) {
			t.Errorf("the downloads are %v apart; want %v", got, want)
		}
	})
}

func TestRecoverer_RetriesASmallApplicationDuringALargeDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		s.extract = mediaTakesForever
		s.keepRunning(t.Context(), 2*time.Minute)

		want := []time.Duration{0, 20 * time.Second, 50 * time.Second, 110 * time.Second}
		if !slices.Equal(s.log["data"], want) || len(s.log["media"]) != 1 {
			t.Errorf("the downloads began at %v; want data at %v, and media once", s.log, want)
		}
	})
}

func TestRecoverer_LeavesALargeDownloadItsSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		s.extract = mediaTakesForever

		disk, err := volumes.DiskOf(s.Restorer.Host.Allowed[0])
		usable := disk.Free - volumes.ReserveBytes(disk.Total)
		if err != nil || usable < 1<<30 {
			t.Skipf("the disk is almost full: %d bytes are usable, %v", usable, err)
		}
		s.catalog["data"].Last.Bytes, s.catalog["media"].Last.Bytes = usable*6/10, usable*7/10
		s.keepRunning(t.Context(), 2*time.Minute)

		failed := s.failures["shop/data"].err
		if len(s.log["data"]) != 1 || !strings.Contains(firstLine(failed), "free space") {
			t.Errorf("the downloads began at %v, and data fails with %v; want no space beside media", s.log, failed)
		}
	})
}

func TestRecoverer_ReportsWhatIsDoneDuringALargeDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		s.extract = mediaTakesForever
		s.volumes[0].PV.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values[0] = "node2"
		known := volumes.Catalog{"data": {Source: volumes.Source{Server: "node2"},
			Origin: volumes.Origin{At: time.Now(), LastAlive: lostAt}}}

		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() { s.keepRunning(t.Context(), 2*time.Minute) })
		time.Sleep(gatherFor + time.Second)

		conditions, due, _, err := s.Watch(t.Context(), s.volumes, known)
		if due || err != nil {
			t.Errorf("Watch() = due %t, %v; want neither", due, err)
		}

		byCode := map[health.Code]health.Condition{}
		for _, c := range conditions {
			byCode[c.Code] = c
		}
		got, _ := byCode[healthcode.VolumeRecovered].Params.(observed.RecoveredVolumes)
		if len(got.Claims) != 1 || got.Claims[0].Ref != "shop/data" {
			t.Errorf("the recovered claims are %+v; want shop/data", got.Claims)
		}

		forecast := byCode[healthcode.VolumeRecoveryUnready]
		isUnderWay := func(r healthcode.Recovery) bool { return r.Running && r.Percent == 40 }
		if forecast.Status != health.OK || !slices.ContainsFunc(forecast.Get(healthcode.Recoveries), isUnderWay) {
			t.Errorf("the forecast is %s, with %+v; want a recovery at 40%%",
				forecast.Status, forecast.Get(healthcode.Recoveries))
		}
	})
}
