// Command raftwitness is the third voter of a kineshim cluster: it holds no data and decides
// nothing.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"

	"kineshim/cmd/raftwitness/daemon"
	"kineshim/cmd/raftwitness/enrol"
	"kineshim/internal/alarm"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/service"
	"kineshim/internal/statuspage"
	"kineshim/internal/termsafe"
	"kineshim/internal/textinput"
	"kineshim/internal/version"
	"kineshim/raftwitness/join"
)

const usage = `raftwitness is the third voter of kineshim clusters. It needs a few MB, holds no data, and hardly ever writes to disk.

  echo TOKEN | raftwitness join        join a cluster, as root, with the command that "kineshim init" has printed: certificate,
                                       configuration, service; a witness can join several clusters, one after the other
  echo TOKEN | raftwitness join --dry-run
  raftwitness join ENROLMENT           join with a file from "kineshim init --enrolments" or "shimctl witness replace"
  raftwitness status                   show each cluster: who is in charge, and whether the other server would take over
  raftwitness notify-test              send a test message by each of the configured alarms, as the service's user
  raftwitness --config FILE            run
  raftwitness --config FILE --check    check the configuration
  raftwitness --version

Flags of join:
  --advertise ADDRESS     where the others reach this machine, at port 2384
  --name NAME             the name of this machine in its clusters; by default its host name
  --data-dir DIR          ` + config.DefaultWitnessDir + `
  --dry-run               print what join would do, and change nothing
  --config FILE           ` + config.DefaultWitnessFile + `; created if it is missing, otherwise used as it is

Flag that overrides the configuration:
  --http-listen HOST:PORT   where to serve health pages and Prometheus metrics, such as 127.0.0.1:8008
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), service.StopSignals()...)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// options is the command line.
type options struct {
	enrol.Options
	httpListen                   string
	join, status, check, version bool
	notifyTest                   bool
}

// flags are those of all commands.
func (o *options) flags() *flag.FlagSet {
	fs := flag.NewFlagSet("raftwitness", flag.ContinueOnError)
	fs.StringVar(&o.Config, "config", "", "")
	fs.BoolVar(&o.check, "check", false, "")
	fs.StringVar(&o.httpListen, "http-listen", "", "")
	fs.BoolVar(&o.version, "version", false, "")
	fs.StringVar(&o.Advertise, "advertise", "", "")
	fs.StringVar(&o.Name, "name", "", "")
	fs.StringVar(&o.DataDir, "data-dir", config.DefaultWitnessDir, "")
	fs.BoolVar(&o.DryRun, "dry-run", false, "")
	return fs
}

func parse(args []string, stderr io.Writer) (o options, err error) {
	fs := o.flags()
	fs.SetOutput(stderr)
	fs.Usage = func() { fmt.Fprint(stderr, usage) }
	if len(args) > 0 {
		o.join, o.status, o.notifyTest = args[0] == "join", args[0] == "status", args[0] == "notify-test"
	}
	if o.join || o.status || o.notifyTest {
		args = args[1:]
	}
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if o.join && fs.NArg() > 0 { // flags may follow the file too
		o.Enrolment = fs.Arg(0)
		if err := fs.Parse(fs.Args()[1:]); err != nil {
			return o, err
		}
	}
	if o.Config == "" && (o.join || o.status || o.notifyTest) {
		o.Config = config.DefaultWitnessFile
	}
	switch {
	case o.version:
	case o.DryRun && (!o.join || o.Enrolment != ""):
		return o, errors.New("--dry-run is for join with a token only. Nothing was changed")
	case join.IsToken(o.Enrolment):
		return o, errors.New("other users of this machine can read the command line. Pass the token on standard input: echo TOKEN | raftwitness join")
	case o.Config == "", fs.NArg() > 0:
		fs.Usage()
		return o, errUsage
	}
	return o, nil
}

// errUsage is for a command line that the printed usage explains.
var errUsage = errors.New("wrong arguments")

// run returns the exit code: 0 for success, 1 for a failure, 2 for wrong arguments.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	stdout, stderr = termsafe.New(stdout), termsafe.New(stderr)
	if err := textinput.CheckFlags(args); err != nil {
		fmt.Fprintln(stderr, "raftwitness:", err)
		return 2
	}
	o, err := parse(args, stderr)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err != nil:
		fmt.Fprintln(stderr, "raftwitness:", err)
		return 2
	case o.version:
		fmt.Fprintln(stdout, version.Version)
		return 0
	case o.join:
		err = service.ExplainRoot(o.Join(ctx, stdin, stdout), "raftwitness join")
	default:
		return o.configured(ctx, stdout, stderr)
	}
	return failed(err, stderr)
}

func failed(err error, stderr io.Writer) int {
	if err == nil {
		return 0
	}
	if !errors.Is(err, errExplained) {
		fmt.Fprintf(stderr, "raftwitness: %v\n", err)
	}
	return 1
}

// configured runs the commands that need a configuration, and returns the exit code.
func (o options) configured(ctx context.Context, stdout, stderr io.Writer) int {
	cfg, err := config.LoadWitness(o.Config)
	if !o.check && !o.status {
		err = config.WarnOfMisread(err, cfg.Log.Logger(stderr))
	}
	if err == nil && o.httpListen != "" {
		cfg.HTTPListen = o.httpListen
		err = cfg.Validate()
	}
	switch {
	case err != nil && o.check:
		err = service.ExplainRoot(err, "raftwitness --check")
	case err != nil && o.status:
		err = service.ExplainRoot(err, "raftwitness status")
	case err != nil:
	case o.check:
		if at, err := net.ResolveTCPAddr("tcp", cfg.Listen); err == nil && at.IP.IsLoopback() {
			fmt.Fprintf(stderr, "raftwitness: warning: listen: %s is %s here, where no other machine can connect\n", cfg.Listen, at.IP)
		}
		for _, problem := range alarm.Problems(cfg.Alarms) {
			fmt.Fprintf(stderr, "raftwitness: warning: %s: alarms may not reach you\n", problem)
		}
		for _, problem := range statuspage.Problems(cfg.Page) {
			fmt.Fprintf(stderr, "raftwitness: warning: %s: other machines can't get the status page\n", problem)
		}
		if why := fsutil.VolatileWarning(cfg.DataDir); why != "" {
			fmt.Fprintf(stderr, "raftwitness: warning: %s\n", why)
		}
		fmt.Fprintln(stdout, "the configuration is valid")
	case o.notifyTest:
		err = tryAlarms(ctx, o.Config, cfg, stdout, stderr)
	case o.status:
		code, err := status(ctx, cfg, stdout)
		return max(code, failed(err, stderr))
	default:
		err = daemon.Serve(ctx, cfg, cfg.Log.Logger(stderr))
	}
	return failed(err, stderr)
}
