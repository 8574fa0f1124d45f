package capture

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"
	_ "modernc.org/sqlite"

	"kineshim/testkit/testenv"
	"kineshim/testkit/testpod"
)

// programs are what the test binary can run instead of the tests. Writers print a line when ready.
var programs = map[string]func(args []string){
	"sqlite": runSQLite, "random": runRandom, "mapped": runMapped, "killed": runKilled, "ticking": runTicking,
	"backup": runBackup,
}

func TestMain(m *testing.M) {
	if program := programs[os.Getenv("CAPTURE_PROGRAM")]; program != nil {
		program(os.Args[1:])
		return
	}
	os.Exit(m.Run())
}

func program(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(value(os.Executable()), args...)
	cmd.Env = append(os.Environ(), "CAPTURE_PROGRAM="+name)
	return cmd
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func value[T any](v T, err error) T {
	check(err)
	return v
}

// runSQLite takes a journal mode and a size in MB. Each transaction keeps the sum of n at zero.
func runSQLite(args []string) {
	rows := value(strconv.Atoi(args[1])) * 1000
	db := value(sql.Open("sqlite", "db"))
	db.SetMaxOpenConns(1)
	value(db.Exec(fmt.Sprintf(`PRAGMA journal_mode=%s; PRAGMA synchronous=off;
		CREATE TABLE t(id INTEGER PRIMARY KEY, n, k, b); CREATE INDEX i ON t(k);
		WITH RECURSIVE c(x) AS (SELECT 0 UNION ALL SELECT x+1 FROM c LIMIT %d)
		INSERT INTO t SELECT x, 0, random(), randomblob(950) FROM c; PRAGMA wal_checkpoint(truncate)`, args[0], rows)))
	fmt.Println()
	const update = "UPDATE t SET n=n+%d, k=random(), b=randomblob(950) WHERE id=%d;"
	for i := 0; ; i = (i + 1) % rows {
		value(db.Exec(fmt.Sprintf("BEGIN;"+update+update+"COMMIT", 1, i*7919%rows, -1, i*613%rows)))
	}
}

// runMapped counts in the first byte of a mapped file for each byte of input, and keeps no descriptor.
func runMapped([]string) {
	memory := mapFile("mapped")
	for {
		memory[0]++
		fmt.Println()
		value(os.Stdin.Read(make([]byte, 1)))
	}
}

func mapFile(name string) []byte {
	f := value(os.Create(name))
	defer f.Close()
	check(f.Truncate(8))
	return value(unix.Mmap(int(f.Fd()), 0, 8, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED))
}

// rig is a volume with a pod.
type rig struct {
	Source
	t   *testing.T
	dir string
	pod *testpod.Pod
}

// newRig alternates between the machine's cgroup versions by variant.
func newRig(t *testing.T, variant int) *rig {
	roots := testpod.Hierarchies(t)
	if _, err := os.Stat("/dev/fuse"); err != nil {
		testenv.Lacks(t, "/dev/fuse")
	}
	r := &rig{t: t, dir: t.TempDir()}
	r.pod = testpod.New(t, roots[variant%len(roots)], testpod.Cgroupfs)
	r.Dir = value(os.Open(r.dir))
	t.Cleanup(func() { r.Dir.Close() })
	r.WorkDir = t.TempDir()
	r.Pods = func(context.Context) ([]string, error) { return []string{r.pod.UID}, nil }
	return r
}

// start waits for the command's first line, and returns a function that waits for the next.
func (r *rig) start(pod *testpod.Pod, cmd *exec.Cmd) (wait func()) {
	cmd.Dir = r.dir
	cmd.Stderr = os.Stderr
	output := value(cmd.StdoutPipe())
	pod.Start(cmd)
	wait = func() { value(output.Read(make([]byte, 1))) }
	wait()
	return wait
}

func shell(dir, script string, args ...string) (string, error) {
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return string(out), err
}

// try copies the view to a new directory. A script runs in the volume before each upload.
func (r *rig) try(meanwhile string) (copied string, result Result, err error) {
	result, err = Run(r.t.Context(), r.Source, func(_ context.Context, view string, captured Result) error {
		if !r.pod.Thawed() {
			r.t.Error("the pod is frozen during the upload")
		}
		value(shell(r.dir, meanwhile, strconv.Itoa(captured.Attempts)))
		copied = r.t.TempDir()
		_, err := shell(view, `cp -a . "$1"`, copied)
		return err
	})
	return copied, result, err
}

func (r *rig) backUp(meanwhile string) (string, Result) {
	r.t.Helper()
	copied, result, err := r.try(meanwhile)
	if err != nil {
		r.t.Fatal(err)
	}
	return copied, result
}

func (r *rig) mountTmpfs(dir, size string) {
	check(unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size))
	r.t.Cleanup(func() { check(unix.Unmount(dir, unix.MNT_DETACH)) })
}

// fillStaging leaves no space for copies.
func (r *rig) fillStaging() {
	r.mountTmpfs(r.WorkDir, "10m")
	check(os.WriteFile(r.WorkDir+"/filler", make([]byte, 9<<20), 0o600))
}

func rounds(short, long int) int {
	if testenv.IsLong() {
		return long
	}
	return short
}
