package volumescmd

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	core "k8s.io/api/core/v1"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/guard"
)

// These steps prepare a server for the guard.
func k3sHasRun(s *server)      { s.write(k3stest.ServerDir+"token", "token") }
func hadVolume(s *server)      { k3stest.Must(s.t, s.host.Record(s.backup.Entry())) }
func otherDatastore(s *server) { s.write(k3sconfig.DefaultFile, "node-name: node1") }
func badK3sConfig(s *server)   { s.write(k3sconfig.DefaultFile, "{") }
func badAllowedFile(s *server) { s.write(volumes.AllowedFile+"/file", "in a directory") }
func badAllowedLine(s *server) { s.write(volumes.AllowedFile, "relative") }
func badCatalog(s *server)     { s.store.Set(volumes.CatalogPrefix+"uid2", "{") }
func compressedPV(s *server)   { s.store.Set("/registry/persistentvolumes/pv1", "\x00k8s\x01") }
func daemonDown(s *server)     { s.socket = DeadSocket(s.t) }
func daemonRestarts(s *server) { s.restarting.Store(true) }
func failover(s *server)       { s.store.FailReads(1) }
func disabled(s *server)       { s.run("", "disable").Expect(s.t, exitcode.OK) }

// The guard is an ExecStartPre of k3s.service, so any exit code but 0 keeps k3s from starting.
func TestGuard_PreventsOnlyUncheckedFirstStart(t *testing.T) {
	type steps []func(*server)
	for name, c := range map[string]struct {
		prepare steps
		code    int
		blocked bool
		// evidence is output that shows that the guard has met the fault.
		evidence string
	}{
		"another datastore":        {prepare: steps{otherDatastore}},
		"unreadable configuration": {prepare: steps{badK3sConfig}},

		"first start, files present": {prepare: steps{(*server).fillVolume}},
		"first start, files lost":    {blocked: true},
		"first start, restart":       {prepare: steps{daemonRestarts}, blocked: true, evidence: "control.sock"},
		"first start, failover":      {prepare: steps{failover}, blocked: true, evidence: "injected read failure"},
		"first start, bad catalog": {
			prepare: steps{badCatalog}, code: exitcode.Failed, evidence: "stderr: " + volumes.CatalogPrefix},
		"first start, bad catalog, disabled": {
			prepare: steps{badCatalog, disabled}, evidence: "stderr: " + volumes.CatalogPrefix},
		"first start, compressed": {
			prepare: steps{compressedPV}, code: exitcode.Failed, evidence: "stderr: --storage-compression-config"},
		"first start, bad storage list": {
			prepare: steps{badAllowedFile}, code: exitcode.Failed, evidence: "stderr: " + volumes.AllowedFile},
		"first start, bad line in the storage list": {
			prepare: steps{badAllowedLine}, blocked: true, evidence: "stderr: " + volumes.AllowedFile},

		"later start, no volume state": {prepare: steps{k3sHasRun}},
		"later start, files lost":      {prepare: steps{k3sHasRun, hadVolume}, blocked: true},
		"later start, daemon down": {
			prepare: steps{k3sHasRun, hadVolume, daemonDown}, blocked: true, evidence: "stderr: dead.sock"},
		"later start, unreadable configuration": {
			prepare: steps{k3sHasRun, hadVolume, badK3sConfig}, evidence: "stderr: can't check the volumes"},
		"later start, compressed, files lost": {
			prepare: steps{k3sHasRun, hadVolume, compressedPV}, blocked: true, evidence: "stderr: compressed"},
		"later start, compressed, files present": {
			prepare: steps{k3sHasRun, hadVolume, (*server).fillVolume, compressedPV}, evidence: "stderr: compressed"},
		"later start, bad catalog": {
			prepare: steps{k3sHasRun, hadVolume, badCatalog}, evidence: "stderr: " + volumes.CatalogPrefix},
		"later start, bad storage list": {
			prepare: steps{k3sHasRun, hadVolume, badAllowedFile}, evidence: "stderr: " + volumes.AllowedFile},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			for _, step := range c.prepare {
				step(s)
			}

			s.run("", "guard").Expect(t, c.code, c.evidence)

			s.expectBlocked(c.blocked)
		})
	}
}

func TestGuard_FirstStartTimesOutWithoutDaemon(t *testing.T) {
	s := newServer(t)
	daemonDown(s)

	synctest.Test(t, func(t *testing.T) {
		var out SyncBuffer
		began := time.Now()
		code := shimctl.Run(t.Context(), WithSockets([]string{s.socket}, []string{"volumes", "guard"}), nil, &out, &out)

		waited, want := time.Since(began), 2*time.Minute
		if code != exitcode.Failed || waited != want {
			t.Errorf("exit code %d after %v, want %d after %v\n%s", code, waited, exitcode.Failed, want, &out)
		}
	})
}

func TestGuard_UnblocksOnlyDeletedClaim(t *testing.T) {
	const claim, pv, node = "persistentvolumeclaims/shop/data", "persistentvolumes/pv1", "minions/node1"
	for name, c := range map[string]struct {
		deleted          []string
		ownFile, blocked bool
	}{
		"deleted":            {deleted: []string{claim, pv}},
		"being restored":     {deleted: []string{pv}, blocked: true},
		"retained PV":        {deleted: []string{claim}, blocked: true},
		"empty datastore":    {deleted: []string{claim, pv, node}, blocked: true},
		"an operator's file": {deleted: []string{claim, pv}, ownFile: true, blocked: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			s.storeObject(node, new(core.Node).Marshal)
			k3sHasRun(s)
			hadVolume(s)
			s.run("", "guard").Expect(t, exitcode.OK, "is blocked")
			if c.ownFile {
				k3stest.Must(t, os.Chmod(s.backup.Path, 0o600))
			}

			before := s.store.Keys()
			for _, key := range c.deleted {
				s.store.Set("/registry/"+key, "")
			}
			s.run("", "backup --scheduled").Expect(t, exitcode.OK)
			s.expectBlocked(c.blocked)

			socket := s.socket
			daemonDown(s)
			s.run("", "guard").Expect(t, exitcode.OK, "stderr: dead.sock")
			s.expectBlocked(c.blocked)

			// A restore of the datastore brings the claim back.
			s.socket = socket
			for key, value := range before {
				s.store.Set(key, value)
			}
			s.run("", "guard").Expect(t, exitcode.OK)
			s.expectBlocked(true)
		})
	}
}

func (s *server) expectBlocked(want bool) {
	s.t.Helper()
	if found, err := guard.Inspect(s.host, s.backup.Path); err != nil || found.Blocked != want {
		s.t.Errorf("Inspect() = %+v, %v; want Blocked: %t", found, err, want)
	}
}
