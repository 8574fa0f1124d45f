package volumescmd

import (
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	core "k8s.io/api/core/v1"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/proto"
	"kineshim/status/hostreport"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
)

var shimctl = ShimctlWith(NewVolumes)

// server is node1, on which k3s has never run. The claim shop/data is bound to it and has a backup,
// but its directory is missing. The daemon doesn't provide a backup destination.
type server struct {
	// objects are what Kubernetes serves, by path.
	objects map[string]any

	proto.UnimplementedWorkloadsControlServer
	t      *testing.T
	socket string
	store  FakeDatastore
	host   volumes.Host
	backup volumes.Backup
	// restarting makes the daemon refuse the next status request.
	restarting atomic.Bool
	workloads  atomic.Pointer[proto.WorkloadsReport]
	checks     *hostreport.Store
	// backsUp makes the status show a backup, and listed records a request for the workloads.
	backsUp, listed atomic.Bool
}

func newServer(t *testing.T) *server {
	s := &server{t: t, checks: hostreport.Open("node1", t.TempDir())}
	s.socket = Serve(t, &FakeNode{OnStatus: s.status}, s.store.Register,
		func(g *grpc.Server) { proto.RegisterWorkloadsControlServer(g, s) },
		func(g *grpc.Server) { proto.RegisterHostChecksControlServer(g, s.checks) })

	hostRoot = t.TempDir()
	loadMachine = func(*command.App, string) (k3shost.Host, error) {
		k3s, err := k3sconfig.Inspect(hostRoot)
		cfg := config.Node{ClientListen: config.ClientListen{config.DefaultClientListen}}
		return k3shost.Host{Config: cfg, K3s: k3s}, err
	}
	t.Cleanup(func() { hostRoot, loadMachine = "/", k3shost.Load })

	s.write(k3sconfig.DefaultFile, "node-name: node1\ndatastore-certfile: /kineshim/clients/k3s.crt")
	var err error
	s.host, err = volumes.LoadHost(hostRoot)
	k3stest.Must(t, err)

	s.addBackup()
	s.addObjects()
	return s
}

func (s *server) addBackup() {
	path := filepath.Join(s.host.Allowed[0], "data")
	s.backup = volumes.Backup{
		ID: "backup1", Files: 1, Namespace: "shop", Name: "data", UID: "uid1",
		Server: "node1", Path: path, Directory: "lost", Generation: 1,
	}

	entry, err := json.Marshal(s.backup.Entry())
	k3stest.Must(s.t, err)
	s.store.Set(volumes.CatalogPrefix+s.backup.UID, string(entry))
	s.store.Set(volumes.SettingKey, "2026-01-01T00:00:00Z")
}

// addObjects puts the claim and its PV into the datastore and the API server.
func (s *server) addObjects() {
	claim := core.PersistentVolumeClaim{
		Namespace: "shop", Name: "data", UID: "uid1",
		Spec:   core.PersistentVolumeClaimSpec{VolumeName: "pv1"},
		Status: core.PersistentVolumeClaimStatus{Phase: core.ClaimBound},
	}
	onNode1 := []core.NodeSelectorTerm{{MatchExpressions: []core.NodeSelectorRequirement{
		{Key: core.LabelHostname, Operator: core.NodeSelectorOpIn, Values: []string{"node1"}},
	}}}
	pv := core.PersistentVolume{Name: "pv1"}
	pv.Spec.ClaimRef = &core.ObjectReference{UID: claim.UID}
	pv.Spec.Local = &core.LocalVolumeSource{Path: s.backup.Path}
	pv.Spec.NodeAffinity = &core.VolumeNodeAffinity{Required: &core.NodeSelector{NodeSelectorTerms: onNode1}}
	node := core.Node{Name: "node1"}
	node.Status.Conditions = []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}}

	s.storeObject("persistentvolumeclaims/shop/data", claim.Marshal)
	s.storeObject("persistentvolumes/pv1", pv.Marshal)
	s.objects = map[string]any{
		"/api/v1/nodes":                  core.NodeList{Items: []core.Node{node}},
		"/api/v1/persistentvolumes":      core.PersistentVolumeList{Items: []core.PersistentVolume{pv}},
		"/api/v1/persistentvolumeclaims": core.PersistentVolumeClaimList{Items: []core.PersistentVolumeClaim{claim}},
		"/api/v1/namespaces/shop/pods":   core.PodList{},
		"/api/v1/pods":                   core.PodList{},

		"/api/v1/persistentvolumes/pv1":                       pv,
		"/api/v1/namespaces/shop/persistentvolumeclaims/data": claim,
	}
	ServeKubernetes(s.t, hostRoot, s.objects)
}

func (s *server) storeObject(key string, marshal func() ([]byte, error)) {
	encoded, err := marshal()
	k3stest.Must(s.t, err)
	s.store.Set("/registry/"+key, "k8s\x00"+string(k3stest.Field(2, encoded)))
}

func (s *server) status(context.Context) (*proto.StatusResponse, error) {
	if s.restarting.Swap(false) {
		return nil, status.Error(codes.Unavailable, "injected restart")
	}

	st := Paired()
	if s.backsUp.Load() {
		st.Backup = &proto.BackupStatus{}
	}
	return st, nil
}

func (s *server) Report(context.Context, *proto.WorkloadsRequest) (*proto.WorkloadsReport, error) {
	s.listed.Store(true)
	return s.workloads.Load(), nil
}

func (s *server) run(stdin, line string) Result {
	s.t.Helper()
	return shimctl.Invoke(s.t, []string{s.socket}, stdin, strings.Fields("volumes "+line)...)
}

func (s *server) write(path, text string) {
	k3stest.WriteFiles(s.t, hostRoot, map[string]string{path: text})
}

func (s *server) fillVolume() {
	k3stest.WriteFiles(s.t, s.backup.Path, map[string]string{"file": "present"})
}
