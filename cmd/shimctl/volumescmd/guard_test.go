package volumescmd

import (
	"testing"
	"testing/synctest"
	"time"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/guard"
)

// These steps prepare a server for the guard.
func k3sHasRun(s *server)      { s.write(k3stest.ServerDir+"token", "token") }
func hadVolume(s *server)      { k3stest.Must(s.t, s.host.Record(s.backup.Entry())) }
func otherDatastore(s *server) { s.write(k3sconfig.DefaultFile, "node-name: node1") }
func badK3sConfig(s *server)   { s.write(k3sconfig.DefaultFile, "{") }
func badAllowedFile(s *server) { s.write(volumes.AllowedFile, "relative") }
func badCatalog(s *server)     { s.store.Set(volumes.CatalogPrefix+"uid2", "{") }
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
		"first start, bad storage list": {
			prepare: steps{badAllowedFile}, code: exitcode.Failed, evidence: "stderr: " + volumes.AllowedFile},

		"later start, no volume state": {prepare: steps{k3sHasRun}},
		"later start, files lost":      {prepare: steps{k3sHasRun, hadVolume}, blocked: true},
		"later start, daemon down": {
			prepare: steps{k3sHasRun, hadVolume, daemonDown}, blocked: true, evidence: "stderr: dead.sock"},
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

			found, err := guard.Inspect(s.host, s.backup.Path)
			if err != nil || found.Blocked != c.blocked {
				t.Errorf("Inspect() = %+v, %v; want Blocked: %t", found, err, c.blocked)
			}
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

		waited, want := time.Since(began), daemonAttempts*time.Second
		if code != exitcode.Failed || waited != want {
			t.Errorf("exit code %d after %v, want %d after %v\n%s", code, waited, exitcode.Failed, want, &out)
		}
	})
}
