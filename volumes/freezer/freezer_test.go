package freezer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"kineshim/testkit/testenv"
	"kineshim/testkit/testpod"
)

// With PAUSE_CGROUP, the test binary is a backup that hangs in the pause, and prints its timer's PID.
func TestMain(m *testing.M) {
	cgroup := Cgroup(os.Getenv("PAUSE_CGROUP"))
	if cgroup == "" {
		os.Exit(m.Run())
	}
	limit, _ := time.ParseDuration(os.Args[2])
	_, err := Pause(context.Background(), []Cgroup{cgroup}, os.Args[1], limit, func(context.Context) error {
		stats, _ := filepath.Glob("/proc/[0-9]*/stat")
		for _, path := range stats {
			stat, _ := os.ReadFile(path)
			var pid, parent int
			if _, err := fmt.Sscan(string(stat), &pid, new(string), new(string), &parent); err == nil &&
				parent == os.Getpid() {
				fmt.Println(pid)
			}
		}
		_, _ = os.Stdin.Read(make([]byte, 1))
		return nil
	})
	fmt.Println(errors.Is(err, ErrExpired))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eachVersion(t *testing.T, test func(t *testing.T, pod *testpod.Pod, journal string)) {
	t.Parallel()
	for _, root := range testpod.Hierarchies(t) {
		t.Run(filepath.Base(root), func(t *testing.T) {
			t.Parallel()
			pod := testpod.New(t, root, testpod.Systemd)
			pod.Start(exec.Command("sleep", "600"))
			test(t, pod, t.TempDir()+"/journal")
		})
	}
}

func TestFind_KnowsKubeletLayouts(t *testing.T) {
	for _, root := range testpod.Hierarchies(t) {
		for _, layout := range []string{testpod.Cgroupfs, testpod.Systemd, testpod.SystemdGuaranteed} {
			pod := testpod.New(t, root, layout)
			pod.Start(exec.Command("sleep", "600"))
			other := testpod.New(t, root, layout)
			other.Start(exec.Command("sleep", "600"))
			empty := testpod.New(t, root, layout)
			found, err := Find([]string{pod.UID, empty.UID, other.UID[:9]})
			if err != nil || !slices.Equal(found, []Cgroup{Cgroup(pod.Dir)}) {
				t.Errorf("found %v, %v; want %s", found, err, pod.Dir)
			}
		}
	}
}

func TestPause_ThawsWhateverDiesOrHangs(t *testing.T) {
	const kill, stop = syscall.SIGKILL, syscall.SIGSTOP
	for name, c := range map[string]struct {
		backup, timer syscall.Signal
		limit         string
	}{
		"backup killed":  {kill, 0, "1m"},
		"backup stopped": {stop, 0, "1.5s"},
		"timer killed":   {0, kill, "1.5s"},
		"timer stopped":  {0, stop, "1.5s"},
		"shutdown":       {syscall.SIGTERM, syscall.SIGTERM, "1m"},
		"both killed":    {kill, kill, "1m"},
	} {
		t.Run(name, func(t *testing.T) {
			eachVersion(t, func(t *testing.T, pod *testpod.Pod, journal string) {
				backup := exec.CommandContext(t.Context(), os.Args[0], journal, c.limit)
				backup.Env = append(os.Environ(), "PAUSE_CGROUP="+pod.Dir)
				backup.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
				input, err := backup.StdinPipe()
				must(t, err)
				output, err := backup.StdoutPipe()
				must(t, err)
				must(t, backup.Start())
				t.Cleanup(func() { _ = backup.Wait() })
				var timer int
				_, err = fmt.Fscan(output, &timer)
				must(t, err)
				if pod.Thawed() {
					t.Fatal("the pod isn't frozen")
				}
				must(t, syscall.Kill(timer, c.timer))
				must(t, syscall.Kill(-backup.Process.Pid, c.backup))
				if c.backup == kill && c.timer == kill {
					must(t, Recover(journal))
				}
				start := time.Now()
				testenv.Until(t, "the pod is thawed", pod.Thawed)
				if took := time.Since(start); took > 5*time.Second {
					t.Errorf("thawed after %s", took)
				}
				if c.backup != 0 && c.backup != stop {
					return
				}
				must(t, input.Close())
				must(t, backup.Process.Signal(syscall.SIGCONT))
				var discarded bool
				if _, err := fmt.Fscan(output, &discarded); !discarded {
					t.Errorf("the copy wasn't discarded (%v)", err)
				}
			})
		})
	}
}

func TestPause_SharesPodWithOthers(t *testing.T) {
	eachVersion(t, func(t *testing.T, pod *testpod.Pod, journal string) {
		pause := func(ctx context.Context, name string, work func()) error {
			cgroups := []Cgroup{Cgroup(pod.Dir), Cgroup(pod.Dir + "-deleted")}
			_, err := Pause(ctx, cgroups, journal+name, Limit, func(context.Context) error {
				work()
				return nil
			})
			return err
		}
		if err := pause(t.Context(), "", pod.Thaw); !errors.Is(err, ErrExpired) {
			t.Errorf("thawed by someone else: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		if err := pause(ctx, "", cancel); !errors.Is(err, context.Canceled) || !pod.Thawed() {
			t.Errorf("canceled: %v, thawed: %v", err, pod.Thawed())
		}

		var backups sync.WaitGroup
		for _, work := range []time.Duration{50 * time.Millisecond, 200 * time.Millisecond} {
			backups.Go(func() {
				if err := pause(t.Context(), work.String(), func() { time.Sleep(work) }); err != nil {
					t.Errorf("two backups at once: %v", err)
				}
			})
		}
		backups.Wait()

		pod.Freeze()
		testenv.Until(t, "the pod is frozen", func() bool {
			left, err := running([]Cgroup{Cgroup(pod.Dir)})
			return err == nil && len(left) == 0
		})
		must(t, pause(t.Context(), "", func() {}))
		if pod.Thawed() {
			t.Error("thawed a pod that someone else had frozen")
		}
	})
}
