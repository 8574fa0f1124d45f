package capture

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestRunTogether_ShowsOneMoment(t *testing.T) {
	r := newRig(t, 0)
	otherDir := t.TempDir()
	other := r.Source
	other.WorkDir = t.TempDir()
	other.Dir = value(os.Open(otherDir))
	defer other.Dir.Close()
	r.start(r.pod, exec.Command("sh", "-c", `exec 3>>n 4>>"$0/n"; echo; while :; do echo >&3; echo >&4; done`, otherDir))

	var sizes [2]int
	var results [2]Result
	upload := func(i int) Upload {
		return func(_ context.Context, view string, captured Result) error {
			content, err := shell(view, "cat n")
			sizes[i], results[i] = len(content), captured
			return err
		}
	}
	for range rounds(3, 30) {
		check(RunTogether(t.Context(), []Source{r.Source, other}, []Upload{upload(0), upload(1)}))
		if ahead := sizes[0] - sizes[1]; ahead < 0 || ahead > 1 || !results[0].At.Equal(results[1].At) {
			t.Fatalf("got sizes %v and %+v; want one time, and the first at most 1 ahead", sizes, results)
		}
	}
}

func TestRun_SkipsHolesOfBusyFile(t *testing.T) {
	r := newRig(t, 0)
	r.start(r.pod, exec.Command("sh", "-c", `truncate -s 500G image; echo end >>image; exec 3<>image
		echo; while :; do echo >&3; done`))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var end string
	result, err := Run(ctx, r.Source, func(_ context.Context, view string, _ Result) (err error) {
		end, err = shell(view, "tail -c 4 image")
		return err
	})
	if err != nil || end != "end\n" || result.DiskBytes == 0 || result.DiskBytes > 1<<30 {
		t.Errorf("got %q, %+v, %v; want the file's end, and few bytes on disk", end, result, err)
	}
}

func TestStaging_FollowsRandomHoles(t *testing.T) {
	seed := rand.Uint64()
	random := rand.New(rand.NewPCG(seed, 0))
	r := newRig(t, 0)
	r.mountTmpfs(r.WorkDir, "20m")
	live := value(os.Create(r.dir + "/file"))
	defer live.Close()
	s := newStaging(r.WorkDir)
	defer s.keepOnly(nil)

	for step := range rounds(60, 1000) {
		offset := random.Int64N(16 * blockBytes)
		switch random.IntN(4) {
		case 0:
			check(live.Truncate(offset))
		case 1:
			check(unix.Fallocate(int(live.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, 5*blockBytes))
		default:
			value(live.WriteAt([]byte(strconv.Itoa(step)), offset))
		}

		var f file
		check(unix.Fstat(int(live.Fd()), &f.stat))
		value(s.update(t.Context(), handle(live.Fd()), &f, 0, (*os.File).WriteAt))
		copied := value(io.ReadAll(io.NewSectionReader(s.copies[idOf(&f.stat)], 0, 1<<30)))
		if !bytes.Equal(copied, value(os.ReadFile(live.Name()))) {
			t.Fatalf("seed %d, step %d: the copy differs from the file", seed, step)
		}
	}
}

// startDownload starts a pod whose file takes several milliseconds to compare.
func (r *rig) startDownload() {
	r.start(r.pod, exec.Command("sh", "-c", `mkdir new; echo >settings; yes | head -c 50000000 >new/film
		exec 3<>new/film; echo; while :; do echo >&3; done`))
}

func TestRun_RefusesPauseThatCannotFit(t *testing.T) {
	r := newRig(t, 0)
	r.startDownload()
	// A loaded machine may not run the pod during a scan, which must still find a change.
	r.Pods = func(context.Context) ([]string, error) {
		_, err := shell(r.dir, "echo >>new/film")
		return []string{r.pod.UID}, err
	}
	r.Tolerance = func() Tolerance { return Tolerance{Limit: 100 * time.Microsecond, Probe: "the probe of web"} }

	_, _, err := r.try("")
	for _, want := range []string{"weren't paused", `"new/film"`, "the probe of web", "kineshim/backup-exclude"} {
		if !errors.Is(err, ErrTooBusy) || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want ErrTooBusy with %q", err, want)
		}
	}

	r.Exclude = []string{"new/f*", "film"}
	copied, result := r.backUp("")
	got := strings.Fields(value(shell(copied, "find . | LC_ALL=C sort")))
	if want := []string{".", "./new", "./settings"}; !slices.Equal(got, want) {
		t.Errorf("with the remedy: got %q, want %q", got, want)
	}
	if want := []string{"film"}; !slices.Equal(result.Unmatched, want) {
		t.Errorf("unmatched: got %q, want %q", result.Unmatched, want)
	}
}

func TestRun_EndsUnderestimatedPauseAndRests(t *testing.T) {
	const rest = time.Second
	r := newRig(t, 0)
	r.startDownload()
	g := &group{Source: r.Source}
	s := &scan{run: &run{Source: r.Source}, staging: newStaging(r.WorkDir)}
	defer s.staging.keepOnly(nil)
	p, cgroups, err := g.prepare(t.Context(), pass{s})
	check(err)

	began := time.Now()
	g.Tolerance = func() Tolerance { return Tolerance{Limit: time.Millisecond, Rest: rest} }
	_, err = g.scanFrozen(t.Context(), p, cgroups)
	if !errors.Is(err, ErrTooBusy) || !strings.Contains(err.Error(), `"new/film"`) || !r.pod.Thawed() {
		t.Fatalf("got %v, thawed: %t; want ErrTooBusy with the file, and a thawed pod", err, r.pod.Thawed())
	}

	if _, result := r.backUp(""); result.At.Sub(began) < rest {
		t.Errorf("the next backup's pause came after %s, want at least %s", result.At.Sub(began), rest)
	}
}
