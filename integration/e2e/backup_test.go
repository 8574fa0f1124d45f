package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"kineshim/backup/overview"
	"kineshim/backup/store/storetest"
	"kineshim/integration/harness/backupservers"
	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
	"kineshim/proto"
	"kineshim/testkit/stalls"
)

// backedUp is a cluster with a backup, under load.
type backedUp struct {
	*rig
	ledger
	stopLoad func()
	stalls   stalls.Detector
	interval time.Duration
	// flags name the destination, after its address.
	to      string
	flags   []string
	keyFile string
	// outage makes the destination fail until end is called.
	outage func() (end func())
}

func startBackedUp(t *testing.T, d config.Backup, interval time.Duration) *backedUp {
	t.Helper()
	if engine() == config.EngineKine {
		t.Skip("needs a cluster with the native engine")
	}
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	b := &backedUp{rig: r, to: d.To, interval: interval}
	go b.stalls.Run(t.Context())
	for flag, value := range map[string]string{
		"--credentials-file": d.CredentialsFile, "--endpoint": d.Endpoint, "--host-key": d.HostKey, "--region": d.Region,
	} {
		if value != "" {
			b.flags = append(b.flags, flag, value)
		}
	}
	b.stopLoad = b.run(t, r)
	setup := append([]string{"backup", "setup", d.To, "--same-disk", "--interval", interval.String()}, b.flags...)
	out, err := r.shimctlCommand(ctx, cluster.A, setup...).CombinedOutput()
	key := regexp.MustCompile(`AGE-SECRET-KEY-1\w+`).Find(out)
	if err != nil || key == nil {
		t.Fatalf("setup: %v\n%s", err, out)
	}
	b.keyFile = filepath.Join(sharedDir(t), "recovery-key")
	must(t, os.WriteFile(b.keyFile, key, 0o644))
	b.waitStored(t, cluster.Other(r.primary(t)))
	b.checkMetrics(t, cluster.Other(r.primary(t)))
	return b
}

// checkMetrics checks those that only a cluster with a backup has.
func (b *backedUp) checkMetrics(t *testing.T, uploader string) {
	t.Helper()
	all, now := seen{b.rig}.metrics(t, uploader), float64(time.Now().Unix())
	recent := within(now-armWithin.Seconds(), now+1)
	for name, ok := range map[string]func(float64) bool{
		"configured": is(1), "problems": is(0), "stored_revision": within(2, 1e6), "unstored_seconds": within(0, 60),
		"verified_timestamp_seconds": recent, "snapshot_timestamp_seconds": recent,
	} {
		if v := value(t, all, "kineshim_backup_"+name, ""); !ok(v) {
			t.Errorf("kineshim_backup_%s is %v", name, v)
		}
	}
}

// sharedDir returns a directory that the nodes' user can write to.
func sharedDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "kineshim-backup-")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	must(t, os.Chmod(dir, 0o777))
	return dir
}

// waitStored waits until the node uploads, and has stored all that has been written by now.
func (b *backedUp) waitStored(t *testing.T, uploader string) {
	t.Helper()
	var revision int64
	b.eventually(t, "read the revision", func(ctx context.Context) error {
		got, err := b.clients[uploader].Get(ctx, "/")
		if err == nil {
			revision = got.Header.Revision
		}
		return err
	})
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	must(t, b.WaitStatus(ctx, uploader, uploader+" has stored the changes", func(s *proto.StatusResponse) string {
		if s := s.GetBackup(); s.GetUploader() != b.Name(uploader) || s.GetStoredRevision() < revision || s.GetError() != "" {
			return fmt.Sprintf("want revision %d: %v", revision, s)
		}
		return ""
	}))
}

// list reads the destination without a cluster.
func (b *backedUp) list(t *testing.T) (o overview.Overview) {
	t.Helper()
	cmd := b.shimctlCommand(t.Context(), cluster.A,
		append([]string{"backup", "list", "-o", "json", "--from", b.to, "--recovery-key-file", b.keyFile}, b.flags...)...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	must(t, err)
	must(t, json.Unmarshal(out, &o))
	return o
}

// backupFaults are what the backup must continue through. Each returns with all three nodes running.
var backupFaults = []struct {
	name string
	run  func(*backedUp, *testing.T)
}{
	{"kill the primary", func(b *backedUp, t *testing.T) { b.killAndRestart(t, b.primary(t)) }},
	{"kill the standby", func(b *backedUp, t *testing.T) { b.killAndRestart(t, cluster.Other(b.primary(t))) }},
	{"destination down", (*backedUp).loseDestination},
	{"replay stalls", (*backedUp).verifyWhileReplayStalls},
	{"forced promotion", (*backedUp).forcePromotion},
	{"restore", (*backedUp).restoreEarlierMoment},
}

func (b *backedUp) killAndRestart(t *testing.T, node string) {
	must(t, b.KillNode(node))
	b.waitStored(t, cluster.Other(node))
	b.start(t, node)
}

func (b *backedUp) loseDestination(t *testing.T) {
	defer b.outage()()
	p := b.primary(t)
	before := b.stepAt(0, time.Now())
	ctx, cancel := context.WithTimeout(t.Context(), failoverWithin)
	defer cancel()
	must(t, b.WaitStatus(ctx, p, "the status shows the outage, and writes continue", func(s *proto.StatusResponse) string {
		if s := s.GetBackup(); s.GetError() == "" || s.GetUnstoredMs() < b.interval.Milliseconds() {
			return s.String()
		}
		if b.stepAt(0, time.Now()) == before {
			return "no write has been acknowledged"
		}
		return ""
	}))
}

// verifyWhileReplayStalls asks the standby for changes that its PostgreSQL doesn't have yet.
func (b *backedUp) verifyWhileReplayStalls(t *testing.T) {
	standby := cluster.Other(b.primary(t))
	must(t, b.FreezeProcess(standby, "startup"))
	thawed := make(chan error, 1)
	time.AfterFunc(2*time.Second, func() { thawed <- b.ThawNode(standby) })
	time.Sleep(200 * time.Millisecond) // for writes that aren't replayed
	must(t, errors.Join(prints(b.shimctlCommand(t.Context(), standby, "backup", "verify"), 0, "Verified: "), <-thawed))
}

// forcePromotion loses writes that are in the backup.
func (b *backedUp) forcePromotion(t *testing.T) {
	p := b.primary(t)
	standby := cluster.Other(p)
	must(t, b.KillNode(standby))
	b.waitMode(t, p, "solo", failoverWithin)
	b.waitStored(t, p)
	must(t, b.KillNode(p))
	b.start(t, standby)
	b.force(t, standby)
	b.start(t, p)
}

func (b *backedUp) restoreEarlierMoment(t *testing.T) {
	moment := time.Now()
	time.Sleep(200 * time.Millisecond) // for writes that the restore must undo
	b.stopLoad()
	must(t, prints(b.shimctlCommand(t.Context(), b.primary(t), "backup", "restore", "--yes",
		"--at", moment.Format(time.RFC3339Nano)), 0, "values are LOST", `"/ledger/`, "Restored: "))
	b.check(t, b.rig, moment.Add(-b.interval/2-b.stalls.Since(moment.Add(-b.interval))), moment)
	b.stopLoad = b.run(t, b.rig)
}

// continuous reports whether a history has no gap. If both nodes find it empty, each takes a first
// snapshot at about the same time, and it is only continuous from the later one.
func continuous(p []overview.Period) bool {
	const sameTime = 250 * time.Millisecond
	return len(p) == 1 || len(p) == 2 && p[1].From.Sub(p[0].From) < sameTime
}

// destroyAndRecover loses all three machines under load, and continues on new ones.
func (b *backedUp) destroyAndRecover(t *testing.T, random *rand.Rand) {
	t.Helper()
	time.Sleep(b.interval + time.Duration(random.Int64N(int64(b.interval/2))))
	destroyed := time.Now()
	for _, node := range cluster.Nodes {
		must(t, b.FreezeNode(node))
	}
	promised := destroyed.Add(-b.interval - b.stalls.Since(destroyed.Add(-b.interval)))
	for _, node := range cluster.Nodes {
		must(t, b.KillNode(node))
	}
	b.stopLoad()
	old := b.list(t).Histories
	for _, h := range old {
		if !continuous(h.Periods) || len(h.Problems) > 0 {
			t.Errorf("a history has a gap: %+v", h)
		}
	}
	periods := old[len(old)-1].Periods
	t.Logf("%d histories; the last change in the backup is %v older than the disaster", len(old),
		destroyed.Sub(periods[len(periods)-1].To).Round(time.Millisecond))

	b.rig, _ = ownCluster(t, func(o *cluster.Options) {
		o.Network = cluster.Loopback()
		o.InitFlags = append([]string{"--from", b.to, "--recovery-key-file", b.keyFile}, b.flags...)
	})
	b.eventually(t, "the new cluster verifies its own backup", func(ctx context.Context) error {
		return prints(b.shimctlCommand(ctx, cluster.A, "backup", "verify"), 0, "Verified: ")
	})
	b.check(t, b.rig, promised, time.Now())
	now := b.list(t).Histories
	if len(now) != len(old)+1 || fmt.Sprint(now[:len(old)]) != fmt.Sprint(old) {
		t.Errorf("the histories were %+v, and are %+v", old, now)
	}
	b.stopLoad = b.run(t, b.rig)
}

// survive runs each fault in a random order, and then recovers on new machines.
func (b *backedUp) survive(t *testing.T, rounds int) {
	seed, _ := strconv.ParseUint(cmp.Or(os.Getenv("KINESHIM_SEED"), "1"), 10, 64)
	t.Logf("KINESHIM_SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	for range rounds {
		for _, i := range random.Perm(len(backupFaults)) {
			time.Sleep(time.Duration(random.Int64N(int64(b.interval / 4))))
			t.Log(backupFaults[i].name)
			backupFaults[i].run(b, t)
			b.waitArmed(t)
			b.waitStored(t, cluster.Other(b.primary(t)))
		}
		b.destroyAndRecover(t, random)
		if t.Failed() {
			return
		}
	}
}

func TestBackup_SurvivesFaultsAndTheLossOfAllMachines(t *testing.T) {
	s3 := storetest.StartS3(t)
	credentials := filepath.Join(sharedDir(t), "s3")
	must(t, os.WriteFile(credentials, s3.Credentials, 0o644))
	b := startBackedUp(t, config.Backup{To: "s3://" + s3.Bucket + "/shop", Endpoint: s3.URL, CredentialsFile: credentials},
		2*time.Second)
	b.outage = func() func() {
		s3.SetDown(true)
		return func() { s3.SetDown(false) }
	}
	b.survive(t, rounds())
}

// make backup-test runs the following tests.

func TestBackupServers_VanishingDirectory(t *testing.T) {
	if !long() {
		t.Skip("run make backup-test")
	}
	dir := filepath.Join(sharedDir(t), "nas")
	b := startBackedUp(t, config.Backup{To: dir}, time.Second)
	b.outage = func() func() { // as if the share were unmounted
		must(t, os.Rename(dir, dir+".away"))
		must(t, os.Mkdir(dir, 0o777))
		must(t, os.Chmod(dir, 0o777))
		return func() {
			must(t, os.Remove(dir)) // fails if anything was written there
			must(t, os.Rename(dir+".away", dir))
		}
	}
	b.survive(t, rounds())
}

func TestBackupServers_RecoverOnNewMachines(t *testing.T) {
	for name, start := range map[string]func(testing.TB) config.Backup{
		"SeaweedFS": backupservers.StartSeaweedFS, "rclone": backupservers.StartRclone,
		"OpenSSH": backupservers.StartOpenSSH,
	} {
		t.Run(name, func(t *testing.T) {
			d := start(t)
			if name == "SeaweedFS" {
				d.To = "s3://" + backupservers.LockedBucket + "/shop"
			}
			b := startBackedUp(t, d, time.Second)
			b.restoreEarlierMoment(t)
			b.waitStored(t, cluster.Other(b.primary(t)))
			b.destroyAndRecover(t, rand.New(rand.NewPCG(1, 0)))
		})
	}
}
