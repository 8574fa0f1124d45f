package capture

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kineshim/backup/destination"
	"kineshim/backup/envelope"
	"kineshim/backup/store"
	"kineshim/testkit/testenv"
	"kineshim/volumes/restic"
)

// newDestination returns a directory that also holds the key and the cache.
func newDestination(t *testing.T) string {
	testenv.Program(t, "restic")
	dir := t.TempDir()
	_, key, err := envelope.Generate()
	check(err)
	check(os.WriteFile(dir+"/key", key.Encode(), 0o600))
	check(os.WriteFile(dir+"/"+store.Marker, []byte("{}"), 0o600))
	return dir
}

func openRepository(dir string) *restic.Repository {
	return value(restic.Open(context.Background(), restic.Options{
		Destination: destination.Options{To: dir}, Cluster: "c1", CacheDir: dir + "/cache",
		Key: value(envelope.ParseKey(value(os.ReadFile(dir + "/key")))),
	}))
}

// Like a recorder, the application adds a file and deletes the oldest one during every upload.
func TestRun_RetryReadsOnlyWhatResticLacks(t *testing.T) {
	testenv.Long(t, "long-test")
	r := newRig(t, 0)
	r.fillStaging()
	repository := openRepository(newDestination(t))
	defer repository.Close()
	value(shell(r.dir, "for i in $(seq 9); do seq ${i}0000 >old$i; done; ln old9 hard; ln -s / soft; chown 1:2 . hard"))
	check(syscall.Setxattr(r.dir+"/hard", "trusted.test", []byte("value"), 0))
	var want map[string]string
	result := value(Run(t.Context(), r.Source, func(ctx context.Context, view string, captured Result) error {
		want = describe(r.dir)
		value(shell(r.dir, "rm old$1; seq 9 >new$1", fmt.Sprint(captured.Attempts)))
		_, err := repository.Backup(ctx, restic.Source{Dir: view, Host: "node1"})
		return err
	}))
	snapshots := value(repository.Snapshots(t.Context()))
	if len(snapshots) != 1 || result.Attempts != 2 {
		t.Fatalf("%+v, %+v", snapshots, result)
	}
	restored := t.TempDir() + "/restored"
	check(repository.Restore(t.Context(), snapshots[0].ID, restored, nil))
	if diff := cmp.Diff(want, describe(restored)); diff != "" {
		t.Error(diff)
	}
}

func requireCost(t *testing.T) {
	if os.Getenv("KINESHIM_COST") != "1" {
		t.Skip("a measurement: run make backup-test COST=1")
	}
}

func TestBackupCost_VolumePause(t *testing.T) {
	requireCost(t)
	for _, mode := range []string{"delete", "wal"} {
		t.Run(mode, func(t *testing.T) {
			r := newRig(t, 0)
			r.start(r.pod, program("sqlite", mode, "100"))
			var pauses []time.Duration
			for range 20 {
				result := value(Run(t.Context(), r.Source, func(context.Context, string, Result) error { return nil }))
				pauses = append(pauses, result.Pause.Round(time.Millisecond))
			}
			slices.Sort(pauses)
			median := pauses[len(pauses)/2]
			t.Logf("100 MB: median pause %s, longest of %d: %s", median, len(pauses), slices.Max(pauses))
			if median > time.Second {
				t.Error("the aim is under 1 s")
			}
		})
	}
}

// runBackup takes the volume, the work directory, the pod and the destination.
func runBackup(args []string) {
	repository := openRepository(args[3])
	defer repository.Close()
	pods := func(context.Context) ([]string, error) { return args[2:3], nil }
	source := Source{Dir: value(os.Open(args[0])), WorkDir: args[1], Pods: pods}
	result := value(Run(context.Background(), source, func(ctx context.Context, view string, _ Result) error {
		_, err := repository.Backup(ctx, restic.Source{Dir: view, Host: "node1"})
		return err
	}))
	var self, children syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &self))
	check(syscall.Getrusage(syscall.RUSAGE_CHILDREN, &children))
	fmt.Printf("(ours %d MiB, restic %d MiB), pause %s", self.Maxrss>>10, children.Maxrss>>10, result.Pause)
}

func TestBackupCost_VolumeFiles(t *testing.T) {
	requireCost(t)
	for _, files := range []int{10_000, 100_000} {
		t.Run(fmt.Sprint(files), func(t *testing.T) {
			r := newRig(t, 0)
			to := newDestination(t)
			t.Setenv("RESTIC_REPOSITORY", t.TempDir())
			t.Setenv("RESTIC_CACHE_DIR", t.TempDir())
			t.Setenv("RESTIC_PASSWORD", "test")
			// Creating the repositories isn't measured.
			check(exec.Command("restic", "init").Run())
			check(program("backup", r.dir, r.WorkDir, r.pod.UID, to).Run())
			content := make([]byte, 4096)
			for i := range files {
				dir := fmt.Sprint(r.dir, "/", i/100)
				check(os.MkdirAll(dir, 0o755))
				value(rand.Read(content))
				check(os.WriteFile(fmt.Sprint(dir, "/", i), content, 0o644))
			}
			r.start(r.pod, program("ticking"))
			for _, round := range []string{"first", "next"} {
				measure(t, round+", plain restic", exec.Command("restic", "backup", "--quiet", r.dir))
				measure(t, round+", kineshim", program("backup", r.dir, r.WorkDir, r.pod.UID, to))
			}
		})
	}
}

func measure(t *testing.T, name string, cmd *exec.Cmd) {
	cmd.Stderr = os.Stderr
	start := time.Now()
	out := value(cmd.Output())
	state := cmd.ProcessState
	t.Logf("%s: %.1f s, CPU %.1f s, peak RSS %d MiB %s", name, time.Since(start).Seconds(),
		(state.UserTime() + state.SystemTime()).Seconds(), state.SysUsage().(*syscall.Rusage).Maxrss>>10, out)
}
