package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
)

// finishUpgrade enables features that only this version supports.
func (r *rig) finishUpgrade(t *testing.T) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), r.now.Shimctl, "--socket", r.SocketPath(cluster.A), "upgrade-finish")
	cmd.Stdin = strings.NewReader("finish upgrade\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("upgrade-finish: %v\n%s", err, out)
	}
}

// A release's cluster moves to this version, and then to another major version of PostgreSQL,
// KINESHIM_UPGRADE_TO, during which clients get no error. Without that variable, it takes the same
// steps to its own version.
func TestPostgresUpgrade_OfReleasedCluster(t *testing.T) {
	eachRelease(t, func(t *testing.T, release Release) {
		if os.Getenv("KINESHIM_UPGRADE_TO") != "" && release != Previous {
			t.Skip("this release is tested with the installed PostgreSQL only")
		}

		r := createdBy(t, release)
		s := r.store(t)
		r.upgradeStopped(t, r.stopAll)
		r.finishUpgrade(t)

		l := r.startLoad(t)
		primary := r.primary(t)
		st, err := r.Status(t.Context(), primary)
		must(t, err)
		to := cmp.Or(os.Getenv("KINESHIM_UPGRADE_TO"), fmt.Sprint(cluster.Self(st).GetPostgresMajor()))
		ctx, cancel := context.WithTimeout(t.Context(), armWithin)
		defer cancel()
		out, err := output(ctx, r.now.Shimctl, "--socket", r.SocketPath(cluster.Other(primary)), "postgres",
			"upgrade", "--to", to)
		must(t, err)
		t.Log(out)
		r.waitArmed(t)
		must(t, r.Verify(t.Context()))
		s.check(t)
		l.finish(t)
		l.noErrors(t)
	})
}
