package scrub_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/internal/damage"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

// A shortage leaves PostgreSQL a share of what a new session needs, from 0 to 1, until it is lifted.
// session is the PID of one that is open already.
type shortage func(t *testing.T, n *Node, session int, share float64) (lift func())

var shortages = map[string]shortage{
	"space": func(t *testing.T, n *Node, _ int, share float64) func() {
		return leaveOnDisk(t, n, func(used unix.Statfs_t) string {
			return fmt.Sprint("nr_blocks=", used.Blocks-used.Bfree+uint64(share*80))
		})
	},
	"inodes": func(t *testing.T, n *Node, _ int, share float64) func() {
		return leaveOnDisk(t, n, func(used unix.Statfs_t) string {
			return fmt.Sprint("nr_inodes=", used.Files-used.Ffree+uint64(share*4))
		})
	},
	// As with a quota, PostgreSQL has no SQLSTATE for this error.
	"file size": func(t *testing.T, n *Node, _ int, share float64) func() {
		return limit(t, n, n.Process.Last().PID, "fsize", int(share*(200<<10)))
	},
	"descriptors": func(t *testing.T, n *Node, session int, share float64) func() {
		// The postmaster must still accept connections, which leaves some new sessions enough.
		limit(t, n, session, "nofile", 3+int(share*4))
		open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Process.Last().PID))
		Check(t, "count descriptors", err)
		return limit(t, n, n.Process.Last().PID, "nofile", len(open)+1+int(share*4))
	},
	"memory": func(t *testing.T, n *Node, _ int, share float64) func() {
		status := ReadAll(t, fmt.Sprintf("/proc/%d/status", n.Process.Last().PID))
		kilobytes, err := strconv.Atoi(regexp.MustCompile(`VmData:\s*(\d+)`).FindStringSubmatch(status)[1])
		Check(t, "read VmData", err)
		return limit(t, n, n.Process.Last().PID, "data", kilobytes<<10+int(share*(6<<20)))
	},
}

const ampleDisk = "size=300m,nr_inodes=20000"

// leaveOnDisk shrinks the node's tmpfs.
func leaveOnDisk(t *testing.T, n *Node, option func(used unix.Statfs_t) string) (lift func()) {
	var used unix.Statfs_t
	Check(t, "statfs", unix.Statfs(n.Root, &used))
	Check(t, "shrink the disk", unix.Mount("", n.Root, "", unix.MS_REMOUNT, option(used)))
	return func() { Check(t, "grow the disk", unix.Mount("", n.Root, "", unix.MS_REMOUNT, ampleDisk)) }
}

// limit lowers a soft limit of a process. New sessions inherit the postmaster's.
func limit(t *testing.T, n *Node, pid int, resource string, value int) (lift func()) {
	prlimit := func(args ...string) string {
		cmd := exec.Command("prlimit", append(args, "--pid", strconv.Itoa(pid))...)
		out, err := n.Dir.User.Apply(cmd).Output()
		if n.Running() {
			Check(t, "prlimit", err)
		}
		return string(regexp.MustCompile(`\w+`).Find(out))
	}
	before := prlimit("--"+resource, "--noheadings", "--output=SOFT")
	prlimit(fmt.Sprintf("--%s=%d:", resource, value))
	return func() { prlimit(fmt.Sprintf("--%s=%s:", resource, before)) }
}

// onSmallDisk returns a node whose files are on a tmpfs of its own. It runs as a standby.
func onSmallDisk(t *testing.T, ctx context.Context) *Node {
	testenv.RootWith(t, testenv.SysAdmin)
	testenv.Program(t, "prlimit")
	n := NewNode(t, testenv.Port(t), testenv.Port(t))
	Check(t, "mount", unix.Mount("kineshim", n.Root, "tmpfs", 0, ampleDisk+",mode=755"))
	t.Cleanup(func() { Check(t, "unmount", unix.Unmount(n.Root, unix.MNT_DETACH)) })

	n.WithData(ctx).StartPrimary(ctx, 1)
	n.In(ctx, postgres.Database, tables, "VACUUM FREEZE")
	n.Restart(ctx, func() {})
	return n
}

// removeCaches deletes the files that PostgreSQL deletes at each start, and the next sessions write.
func removeCaches(t *testing.T, n *Node) {
	for _, dir := range []string{"global", "base/*"} {
		files, _ := filepath.Glob(filepath.Join(n.Config.DataDir, dir, "pg_internal.init*")) // the pattern is valid
		for _, file := range files {
			Check(t, "remove a cache", os.Remove(file))
		}
	}
}

// sortQuery reads a table, and needs a temporary file.
const sortQuery = `SET work_mem = '64kB'; SELECT * FROM public.large ORDER BY filler, name`

// sortOnDisk runs sortQuery in a new session.
func sortOnDisk(ctx context.Context, n *Node) error {
	conn, err := n.Process.ConnectToInspect(ctx, postgres.Database)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	return pgsession.Execute(ctx, conn, sortQuery)
}

func TestScrub_ShortageIsNoDamage(t *testing.T) {
	ctx := Context(t)
	n := onSmallDisk(t, ctx)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)

	rounds := 4
	if testenv.IsLong() {
		rounds = 12
	}
	for name, impose := range shortages {
		random, tookEffect := rand.New(rand.NewPCG(seed, 0)), false
		for round := range rounds {
			share := (float64(round) + random.Float64()) / float64(rounds)
			session := n.Session(ctx, postgres.Database)
			removeCaches(t, n)

			lift := impose(t, n, int(session.PID()), share)
			sortErrs := []error{pgsession.Execute(ctx, session, sortQuery), sortOnDisk(ctx, n)}
			commitsErr := n.CheckEpochCommits(ctx)
			report := n.Scrub(ctx, damage.Request{})
			lift()
			pgsession.CloseSession(session)

			t.Logf("%s, share %.2f: sort: %v; scrub: %v", name, share, sortErrs, report.OwnErr)
			tookEffect = tookEffect || errors.Join(sortErrs...) != nil
			if len(report.Found) > 0 || damage.In(commitsErr).Scope != damage.None {
				t.Errorf("%s, share %.2f: found %v and %v", name, share, report.Found, commitsErr)
			}
			for _, err := range sortErrs {
				if damage.IsSymptom(err) || damage.IsRefusal(err) {
					t.Errorf("%s, share %.2f: this counts against the data: %v", name, share, err)
				}
			}

			if sortOnDisk(ctx, n) != nil { // the shortage has crashed PostgreSQL
				if err := n.StopImmediate(ctx); !errors.Is(err, postgres.ErrNotRunning) {
					Check(t, "stop", err)
				}
				Check(t, "start", n.Start(ctx, nil))
			}
		}
		if !tookEffect {
			t.Errorf("no read has failed for lack of %s", name)
		}
	}
	expect(t, ctx, n, damage.None)
}

func TestScrub_ShortageWithdrawsAndHidesNoDamage(t *testing.T) {
	ctx := Context(t)
	n := onSmallDisk(t, ctx)
	inject(t, n, fileOf(t, ctx, n, postgres.Database, table("large")), flip(3*page+4000))

	lift := shortages["space"](t, n, 0, 0)
	known := expect(t, ctx, n, damage.Files)
	lift()

	removeCaches(t, n)
	lift = shortages["space"](t, n, 0, 0)
	recheck(t, ctx, n, known, 0)
	lift()
	recheck(t, ctx, n, known, 0)
}
