package capture

import (
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"kineshim/internal/fsutil"
	"kineshim/testkit/testenv"
	"kineshim/testkit/testpod"
)

func TestRun_BusySQLiteIsIntact(t *testing.T) {
	for variant, mode := range []string{"delete", "wal", "wal", "delete"}[:rounds(2, 4)] {
		t.Run(mode, func(t *testing.T) {
			r := newRig(t, variant)
			r.start(r.pod, program("sqlite", mode, "4"))
			r.Tolerance = func() Tolerance { return Tolerance{Limit: 3750 * time.Millisecond} } // a probe every 2 s
			for range rounds(2, 30) {
				copied, result := r.backUp("")
				db := value(sql.Open("sqlite", copied+"/db"))
				var got string
				err := db.QueryRow("SELECT (SELECT * FROM pragma_integrity_check) || sum(n) FROM t").Scan(&got)
				check(db.Close())
				if got != "ok0" {
					t.Fatalf("%q, %v, %+v", got, err, result)
				}
			}
		})
	}
}

func TestRun_IdleVolumeNeedsNoPauseAndNoSpace(t *testing.T) {
	r := newRig(t, 0)
	r.fillStaging()
	r.pod.Start(exec.Command("sleep", "600"))
	value(shell(r.dir, `mkdir empty d; seq 100000 >d/a; ln d/a b; chown 12:34 . b; chmod 4750 b; mkfifo fifo
		ln -s "$1" outside; touch "$(printf 'new\nline\377')"; cd d; touch $(seq 300)`, r.WorkDir))
	acl := value(hex.DecodeString("0200000001000600ffffffff020004000700000004000400ffffffff" +
		"10000400ffffffff20000000ffffffff"))
	check(unix.Setxattr(r.dir+"/d/1", "system.posix_acl_access", acl, 0))
	check(unix.Lsetxattr(r.dir+"/outside", "trusted.test", []byte("link"), 0))
	check(unix.Setxattr(r.dir, "trusted.test", nil, 0))
	want := describe(r.dir)
	check(os.Mkdir(r.dir+"/mounted", 0o755))
	r.mountTmpfs(r.dir+"/mounted", "1m")

	copied, result := r.backUp("seq 9 >d/new; mkdir album; rmdir empty")
	if diff := cmp.Diff(want, describe(copied)); diff != "" {
		t.Error(diff)
	}
	if result.Pause != 0 || result.StagedBytes != 0 || result.Attempts != 1 || result.Files != 302 ||
		!slices.Equal(result.Mounts, []string{"mounted"}) {
		t.Errorf("%+v", result)
	}
}

func TestRun_RetriesIfUnstagedFileChanges(t *testing.T) {
	for name, change := range map[string]string{
		"same size and mtime": "touch -r d/a time; echo new >d/a; touch -r time d/a",
		"deleted":             "rm d/a",
		"now a FIFO":          "rm d/a; mkfifo d/a",
		"behind a link":       "mv d ../outside; ln -s ../outside d",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, 0)
			r.fillStaging()
			value(shell(r.dir, "mkdir d; echo old >d/a"))
			copied, result := r.backUp("[ $1 = 1 ] || exit 0; " + change)
			if diff := cmp.Diff(describe(r.dir), describe(copied)); diff != "" || result.Attempts != 2 {
				t.Errorf("%+v\n%s", result, diff)
			}
		})
	}
}

func TestRun_StagesWhatChangesDuringEveryUpload(t *testing.T) {
	t.Parallel()
	r := newRig(t, 0)
	value(shell(r.dir, "truncate -s 130M log photo; echo >small"))
	result, err := Run(t.Context(), r.Source, func(_ context.Context, view string, _ Result) error {
		value(shell(r.dir, "echo >>log; echo >>small"))
		_, err := shell(view, "head -c 1 log photo small")
		return err
	})
	if err != nil || result.Attempts != 2 || result.StagedBytes != 130<<20+3 {
		t.Errorf("%+v, %v", result, err)
	}
}

func TestRun_GrowingLogAndLibrary(t *testing.T) {
	r := newRig(t, 1)
	r.start(r.pod, exec.Command("sh", "-c", `truncate -s 16M log; exec 3>>log; echo; i=0
		while :; do echo $i >&3; echo $i >photo$((i/1000)); i=$((i+1)); done`))
	copied, result := r.backUp("")
	log := string(value(os.ReadFile(copied + "/log")))
	photos := len(value(os.ReadDir(copied))) - 1
	lines := strings.Count(log, "\n")
	if !strings.HasPrefix(string(value(os.ReadFile(r.dir+"/log"))), log) || result.Attempts != 1 ||
		photos != (lines+999)/1000 && photos != (lines+998)/1000 {
		t.Errorf("%d lines, %d photos, %+v", lines, photos, result)
	}
}

func TestScan_DetectsRewrittenLog(t *testing.T) {
	r := newRig(t, 0)
	r.start(r.pod, exec.Command("sh", "-c", "truncate -s 16M log; exec 3>>log; echo; exec sleep 600"))
	s := &scan{run: &run{Source: r.Source, rewritten: map[string]bool{}}, staging: newStaging(r.WorkDir)}
	defer s.staging.keepOnly(nil)
	g := &group{Source: r.Source}
	cgroups := value(g.cgroups(t.Context()))
	p := value(pass{s}.next(t.Context(), cgroups, false))
	value(shell(r.dir, "echo rotated >log; truncate -s 17M log"))
	if _, err := g.scanFrozen(t.Context(), p, cgroups); !errors.Is(err, ErrInconsistent) {
		t.Errorf("first attempt: %v", err)
	}
	if _, err := g.scanFrozen(t.Context(), p, cgroups); err != nil {
		t.Errorf("second attempt: %v", err)
	}
}

// A write to a dirty mapped page changes no time, and restic would skip the file.
func TestRun_MappedFileGetsNewCtime(t *testing.T) {
	r := newRig(t, 0)
	cmd := program("mapped")
	input := value(cmd.StdinPipe())
	wait := r.start(r.pod, cmd)
	var previous string
	for want := byte(1); want < 4; want++ {
		value(Run(t.Context(), r.Source, func(_ context.Context, view string, _ Result) error {
			value(input.Write([]byte{0}))
			wait()
			out := value(shell(view, "head -c 1 mapped; stat -c %z mapped"))
			if out[0] != want || out[1:] == previous {
				t.Errorf("backup %d: %q after %q", want, out, previous)
			}
			previous = out[1:]
			return nil
		}))
	}
}

func TestRun_PausesPodThatStartsMeanwhile(t *testing.T) {
	r := newRig(t, 0)
	r.start(r.pod, program("random", "1"))
	var known []string
	r.Pods = func(context.Context) ([]string, error) {
		defer func() { known = []string{r.pod.UID} }()
		return known, nil
	}
	if _, result := r.backUp(""); result.Pause == 0 {
		t.Errorf("%+v", result)
	}
}

// runTicking writes every millisecond, even on a loaded machine.
func runTicking([]string) {
	runtime.LockOSThread()
	check(unix.Setpriority(unix.PRIO_PROCESS, 0, -20))
	f := value(os.Create("busy"))
	fmt.Println()
	for {
		value(f.WriteString("."))
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 1e6}, nil)
	}
}

func TestRun_ReportsWriterOutsidePods(t *testing.T) {
	testenv.RootWith(t, testenv.SysNice)
	testenv.Long(t, "long-test")
	r := newRig(t, 0)
	r.pod.Start(exec.Command("sleep", "600"))
	r.mountTmpfs(r.WorkDir, "10m")
	value(shell(r.dir, "touch $(seq 3000)")) // so that the writer runs during each scan
	stranger := testpod.New(t, testpod.Hierarchies(t)[0], testpod.Cgroupfs)
	r.start(stranger, program("ticking"))
	if _, _, err := r.try(""); !errors.Is(err, ErrInconsistent) || !strings.Contains(err.Error(), `"busy"`) {
		t.Errorf("with the pause: %v", err)
	}
	r.NoPause = true
	if _, result := r.backUp(""); result.Torn != "busy" || result.Pause != 0 {
		t.Errorf("without: %+v", result)
	}
}

func TestRun_KeepsDiskReserve(t *testing.T) {
	r := newRig(t, 0)
	r.fillStaging()
	r.start(r.pod, program("sqlite", "delete", "1"))
	if _, _, err := r.try(""); !errors.Is(err, ErrNoSpace) || !r.pod.Thawed() {
		t.Fatalf("%v, thawed: %v", err, r.pod.Thawed())
	}
	check(os.Remove(r.WorkDir + "/filler"))
	r.backUp("")
	if space := value(fsutil.SpaceOf(r.WorkDir)); space.Free != space.Total {
		t.Errorf("copies are left: %+v", space)
	}
}

func TestRun_RefusesDeletedVolume(t *testing.T) {
	r := newRig(t, 0)
	r.backUp("") // while the directory exists, its backup succeeds

	check(os.Remove(r.dir))
	var stat unix.Stat_t
	check(unix.Fstat(int(r.Dir.Fd()), &stat))
	if stat.Nlink != 0 {
		t.Fatalf("the open directory has %d links, want 0", stat.Nlink)
	}

	_, err := Run(t.Context(), r.Source, func(context.Context, string, Result) error {
		t.Error("a deleted directory was uploaded")
		return nil
	})
	if !errors.Is(err, errDeleted) {
		t.Errorf("Run() = %v, want %v", err, errDeleted)
	}
}

// runKilled dies during its upload.
func runKilled(args []string) {
	source := Source{Dir: value(os.Open(args[0])), WorkDir: args[1], Pods: noPods}
	value(Run(context.Background(), source, func(_ context.Context, view string, _ Result) error {
		_, err := shell(view, "kill -9 $PPID; cat file")
		return err
	}))
}

func noPods(context.Context) ([]string, error) { return nil, nil }

func TestRun_FollowsKilledRun(t *testing.T) {
	r := newRig(t, 0)
	value(shell(r.dir, "echo data >file"))
	if err := program("killed", r.dir, r.WorkDir).Run(); err == nil {
		t.Fatal("not killed")
	}
	if _, err := shell(r.WorkDir, "ls view"); err == nil {
		t.Error("a dead view looks like a volume")
	}
	if copied, _ := r.backUp(""); !cmp.Equal(describe(copied), describe(r.dir)) {
		t.Error("the copy differs")
	}
}

func TestRun_SharesBlocksOfLargeFile(t *testing.T) {
	testenv.Long(t, "long-test")
	testenv.Program(t, "mkfs.xfs")
	r := newRig(t, 0)
	disk := t.TempDir()
	value(shell(t.TempDir(), `truncate -s 3G image; mkfs.xfs -q image; mount -o loop image "$1"; mkdir "$1/v"`, disk))
	t.Cleanup(func() { check(unix.Unmount(disk, unix.MNT_DETACH)) })
	check(r.Dir.Close())
	r.dir = disk + "/v"
	r.Dir = value(os.Open(r.dir))
	r.WorkDir = disk + "/work"
	r.start(r.pod, exec.Command("sh", "-c", "exec 3>db; yes | head -c 300000001 >&3; sync db; echo; exec sleep 600"))
	want := value(shell(r.dir, "cksum db"))
	free := value(fsutil.SpaceOf(disk)).Free
	value(Run(t.Context(), r.Source, func(_ context.Context, view string, captured Result) error {
		used := free - value(fsutil.SpaceOf(disk)).Free
		value(shell(r.dir, "echo later 1<>db"))
		if got := value(shell(view, "cksum db")); got != want || used > 10<<20 {
			t.Errorf("checksum %q, want %q; staging took %d bytes; %+v", got, want, used, captured)
		}
		return nil
	}))
}
