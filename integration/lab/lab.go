// Package lab injects a table of failures (row_*.go) into real processes: on three hosts, each
// a network namespace with its own disk, or on loopback. It checks the outcome row by row, under
// load, and writes a report. The nemesis runs its random plans here too.
package lab

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
)

type Options struct {
	Binaries cluster.Binaries
	// Settings are lines added to the data nodes' configurations, unless a row creates its own
	// cluster.
	Settings string
	// RemoteWitness puts the witness of the shared cluster outside the site.
	RemoteWitness bool
	// Databases gives the shared cluster applications' databases, as a Ledger needs.
	Databases bool
	// Loopback runs the nodes on this machine's loopback interface instead of on hosts of their own.
	// That needs no privileges, but has no links, disks or virtual addresses: see LoopbackRows.
	Loopback bool
	// Engine is the engine of the data nodes; empty means the default.
	Engine string
	// Hold chooses how long a row holds a fault, given its full and its shortest meaningful
	// duration. Nil means the full one.
	Hold func(full, brief time.Duration) time.Duration
	// Out receives the reports.
	Out io.Writer
	// KeepDir receives the logs and the report of each failed trial. It is created if it is
	// missing.
	KeepDir string

	// largeDisks gives the data nodes of a new cluster largeDiskBytes.
	largeDisks bool
}

// Lab runs trials in sequence, and reuses one cluster until a trial fails.
type Lab struct {
	Options
	// Rig is the cluster; nil before the first trial, and after one that has failed.
	Rig     *Rig
	special bool // it was created for one trial
	trials  int  // number started so far
}

// Result is the outcome of a trial.
type Result struct {
	// Name is that of the trial, such as row19.
	Name     string
	Failures []string
	Took     time.Duration
	// Report describes what happened. After a failure, it is also in the directory Kept, with the
	// logs.
	Report, Kept string
}

func (r Result) Passed() bool { return len(r.Failures) == 0 }

func (r Result) Verdict() string {
	if r.Passed() {
		return "PASS"
	}
	return "FAIL"
}

func (l *Lab) Close() error {
	if l.Rig == nil {
		return nil
	}
	r := l.Rig
	l.Rig = nil
	return r.Close()
}

// trialAtMost is the timeout for a trial. The longest row takes 5 minutes.
const trialAtMost = 10 * time.Minute

// Try runs a trial on an armed cluster under load. what is the heading of its report. With a
// change, the trial gets its own cluster. body must end with Finish.
func (l *Lab) Try(ctx context.Context, name, what string, change Change, body func(*Trial)) Result {
	ctx, cancel := context.WithTimeout(ctx, trialAtMost)
	defer cancel()
	began := time.Now()
	r := Result{Name: name}
	var report bytes.Buffer
	fmt.Fprintf(&report, "%s: %s\n", name, what)
	t, err := l.begin(ctx, change)
	if err != nil {
		r.Failures = []string{"before " + name + ": " + err.Error()}
	} else {
		fmt.Fprintf(&report, "  A is %s, B is %s, W is %s; armed after %s\n",
			t.A, t.B, t.W, time.Since(began).Round(100*time.Millisecond))
		r.Failures = t.make(body)
		t.report.render(&report, t.Load.Recorder)
	}
	r.Took = time.Since(began)
	fmt.Fprintf(&report, "%s %s in %s%s\n", r.Verdict(), name, r.Took.Round(100*time.Millisecond), busy())
	for _, f := range r.Failures {
		fmt.Fprintf(&report, "  %s\n", f)
	}
	if !r.Passed() {
		r.Kept = filepath.Join(l.KeepDir, name+"-failed-"+began.Format("150405"))
		fmt.Fprintf(&report, "  logs, records and this report are kept in %s\n", r.Kept)
		if err := l.keep(r.Kept, report.Bytes()); err != nil {
			r.Failures = append(r.Failures, err.Error())
		}
	}
	r.Report = report.String()
	fmt.Fprintln(l.Out, r.Report)
	return r
}

// busy is the machine's load, which may explain an exceeded time limit.
func busy() string {
	b, _ := os.ReadFile("/proc/loadavg")
	load, _, _ := strings.Cut(string(b), " ")
	return fmt.Sprintf("; load %s on %d CPUs", cmp.Or(load, "unknown"), runtime.NumCPU())
}

// keep saves the evidence of a failed trial and removes the cluster: the next trial starts with a
// new one.
func (l *Lab) keep(dir string, report []byte) error {
	err := os.MkdirAll(dir, 0o755)
	if l.Rig != nil {
		err = errors.Join(err, l.Rig.Keep(dir), l.Close())
	}
	return errors.Join(err, os.WriteFile(filepath.Join(dir, "report.txt"), report, 0o644))
}

// sharedCluster is the Change for the cluster that trials share.
func (l *Lab) sharedCluster(ctx context.Context, dir string, o *cluster.Options) error {
	settings := l.Settings
	if l.Databases {
		lines, err := databaseSettings(dir)
		if err != nil {
			return err
		}
		settings += lines
	}

	if err := Settings(settings)(ctx, dir, o); err != nil || !l.RemoteWitness {
		return err
	}
	return withRemoteWitness(ctx, dir, o)
}

// begin starts the load on an armed cluster, which it creates if there is none.
func (l *Lab) begin(ctx context.Context, change Change) (*Trial, error) {
	if l.special || change != nil {
		if err := l.Close(); err != nil {
			return nil, err
		}
	}
	if l.Rig == nil {
		l.special = change != nil
		if change == nil {
			change = l.sharedCluster
		}
		var err error
		if l.Rig, err = NewRig(ctx, l.Options, change); err != nil {
			return nil, fmt.Errorf("make a cluster: %w", err)
		}
	}
	if err := l.Rig.WaitArmed(ctx); err != nil {
		return nil, err
	}
	l.trials++
	return newTrial(ctx, l.Rig, l.trials)
}
