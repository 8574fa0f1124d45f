package lab

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/postgres/pgexec"
	"kineshim/testkit/pgtest"
)

// packageRows upgrade PostgreSQL's packages under running nodes.
var packageRows = []Row{
	{"78", "the programs of PostgreSQL change under a running node; both services are restarted in the same minute",
		"no write lost, armed again by itself", "either", packagesUpgraded},
}

// ownFiles is a node's own copy of PostgreSQL, under the network's directory.
func ownFiles(ctx context.Context, dir, node string) (*pgtest.Copy, error) {
	installed, err := pgexec.FindPrograms(ctx, "", "/nonexistent")
	if err != nil {
		return nil, err
	}
	return pgtest.CopyAt(installed.Dir, filepath.Join(dir, "postgresql-"+node))
}

// ownPostgres gives each data node its own copy of PostgreSQL.
func ownPostgres(ctx context.Context, dir string, o *cluster.Options) error {
	o.Extra = map[string]string{}
	for _, node := range cluster.DataNodes {
		files, err := ownFiles(ctx, dir, node)
		if err != nil {
			return err
		}
		if err := files.Make(); err != nil {
			return err
		}
		o.Extra[node] = fmt.Sprintf("postgres: {bin_dir: %s}\n", files.Programs)
	}
	return nil
}

// packagesUpgraded: apt replaces PostgreSQL's files on both servers, and the standby takes over
// with the old programs that it has in memory. When the new files are in place, needrestart
// restarts both services, at once or a little apart.
func packagesUpgraded(t *Trial) {
	files := map[string]*pgtest.Copy{}
	for _, node := range cluster.DataNodes {
		var err error
		files[node], err = ownFiles(t.ctx, t.Dir(), node)
		t.Must(err)
		t.Do("replace PostgreSQL's files on "+node, files[node].Upgrade)
	}
	began := t.Fault("kill-node", t.A)
	t.Serves(t.B)
	t.PauseAtMost(began, failoverAtMost)
	for node, f := range files {
		t.Do("the upgrade on "+node+" finishes", f.Finish)
	}
	t.Heal("kill-node", t.A)
	for _, apart := range []time.Duration{0, 300 * time.Millisecond, 2 * time.Second} {
		t.Armed()
		t.Do(fmt.Sprintf("restart both services, %s apart", apart), func() error { return t.restartBoth(apart) })
		t.AnyServes()
	}
	t.Armed()
}

// restartBoth restarts both data nodes like systemctl restart, the second one a little later.
func (t *Trial) restartBoth(apart time.Duration) error {
	done := make(chan error, len(cluster.DataNodes))
	for i, node := range cluster.DataNodes {
		go func() {
			time.Sleep(time.Duration(i) * apart)
			err := t.Stop(t.ctx, node)
			done <- errors.Join(err, t.Rig.Start(t.ctx, node))
		}()
	}
	return errors.Join(<-done, <-done)
}
