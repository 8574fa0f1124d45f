// Command shimctl is the operators' tool: it shows a cluster's state, and controls which node
// serves. It uses the API kineshim.v1.Control through a data node's socket. The nodes decide what
// is safe; shimctl only explains their answers.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kineshim/internal/pki"
	"kineshim/internal/service"
	"kineshim/internal/termsafe"
	"kineshim/internal/textinput"
)

// Exit codes, for scripts. They are documented in docs/reference.md and must not change.
const (
	exitFine       = 0 // done; status: serving and armed
	exitFailed     = 1 // no node reachable, interrupted, or anything else
	exitUsage      = 2 // the command line is wrong; nothing was asked of a node
	exitNotArmed   = 3 // status: serving, but no automatic failover would succeed
	exitNotServing = 4 // status: nobody answers clients
	exitUnsafe     = 5 // refused, because it is not safe
)

const (
	defaultSocket  = "/var/lib/kineshim/control.sock"
	socketEnv      = "KINESHIM_SOCKET"
	credentialsEnv = "KINESHIM_CREDENTIALS"
	// defaultTimeout limits each request except a promotion. A node answers from memory within
	// milliseconds: one that needs seconds hangs, and the next socket is tried.
	defaultTimeout = 3 * time.Second
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), service.StopSignals()...)
	context.AfterFunc(ctx, stop) // the second signal ends it at once: it may read from a disk that hangs
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// run executes the command line args, without the program's name, and returns the exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	stdout, stderr = termsafe.New(stdout), termsafe.New(stderr)
	if err := textinput.CheckFlags(args); err != nil {
		fmt.Fprintf(stderr, "shimctl: %v\n", err)
		return exitUsage
	}
	a := &app{stdin: stdin, stdout: stdout, stderr: stderr}
	root := a.rootCommand()
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitFine
	}
	var exit *exitError
	if !errors.As(err, &exit) {
		// Commands return an exitError. All other errors are cobra's, about the command line.
		fmt.Fprintf(stderr, "shimctl: %v\nSee shimctl --help.\n", err)
		return exitUsage
	}
	if exit.err != nil {
		fmt.Fprintf(stderr, "shimctl: %v\n", exit.err)
	}
	return exit.code
}

// exitError ends the command with its own exit code. A nil err prints nothing, because stdout
// already has the explanation.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

func exitWith(code int, format string, args ...any) error {
	return &exitError{code: code, err: fmt.Errorf(format, args...)}
}

// onlyHere annotates commands that are about this machine or a file. They don't need the
// credentials that the environment names, which may have expired.
const onlyHere = "only here"

// app is one invocation of shimctl.
type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	// sockets are the values of --socket; socketPaths adds the defaults.
	sockets []string
	timeout time.Duration
	// credentials is the file for access to other machines. nodes override the addresses in it.
	credentials string
	nodes       []string
	// remote has the file's credentials; nil: control sockets are used.
	remote *pki.Credentials
	// printsJSON: texts are passed on as the nodes have sent them.
	printsJSON bool
}

func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "shimctl",
		Short: "show and control a kineshim cluster",
		Long: `shimctl shows the state of a kineshim cluster, and controls which node serves.

It connects to the kineshim on this machine through its control socket, ` + defaultSocket + `
unless --socket or the environment variable ` + socketEnv + ` (several paths: a:b) names another.
Several sockets are tried in order until one answers. Only root can use the socket: run it with sudo.

From another machine, use --credentials FILE (or ` + credentialsEnv + `) with a file from
"kineshim operator", which also determines what the file allows.

Exit codes: 0 fine, 1 error, 2 usage, 3 status: serving but not armed,
4 status: nobody serves, 5 refused because it is not safe.`,
		Example: `  shimctl status                      show the cluster's state
  shimctl status --watch              the same, updated every second
  shimctl promote b                   switch over to node b, without losing a write
  shimctl promote b --force           promote b although it may lack writes: shows the loss and asks first
  shimctl history                     show what happened when, and why
  shimctl pause                       before maintenance: disable automatic failover
  shimctl doctor                      check this machine, and suggest corrections
  shimctl --socket run/a/control.sock --socket run/b/control.sock status
  shimctl --credentials alice.json status    from another machine`,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			output := cmd.Flags().Lookup("output")
			a.printsJSON = output != nil && output.Value.String() == string(asJSON)
			if a.timeout <= 0 {
				return fmt.Errorf("--timeout=%v must be positive", a.timeout)
			}
			if _, here := cmd.Annotations[onlyHere]; here && a.credentials == "" && len(a.nodes) == 0 {
				return nil
			}
			return a.loadCredentials()
		},
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.CompletionOptions.HiddenDefaultCmd = true
	flags := root.PersistentFlags()
	flags.StringArrayVar(&a.sockets, "socket", nil, "control socket of a node, a `path`; can be repeated")
	flags.StringVar(&a.credentials, "credentials", "", "connect from another machine, with a `file` from kineshim operator")
	flags.StringArrayVar(&a.nodes, "node", nil, "`host:port` of a node, with --credentials, if those in the file are wrong; can be repeated")
	flags.DurationVar(&a.timeout, "timeout", defaultTimeout, "how long to wait for a node's answer")
	root.AddCommand(a.statusCommand(), a.promoteCommand(), a.historyCommand(), a.pauseCommand(), a.resumeCommand(), a.versionCommand(), a.snapshotCommand(),
		a.witnessCommand(), a.nodeCommand(), a.serveCommand(), a.operatorCommand(), a.doctorCommand(), a.upgradeCheckCommand(), a.upgradeFinishCommand(),
		a.postgresCommand(), a.certificatesCommand(), a.importCommand(), a.exportCommand(), a.notifyCommand(),
		a.lostWritesCommand())
	return root
}

// command turns f into cobra's RunE, and marks its errors as the command's own rather than the
// command line's.
func command(f func(ctx context.Context, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		err := f(cmd.Context(), args)
		var exit *exitError
		if err == nil || errors.As(err, &exit) {
			return err
		}
		return &exitError{code: exitFailed, err: err}
	}
}

// group returns a command that only has others below it. It runs, and shows its help. cobra would
// do that too for a misspelt command, and report success.
func group(use, short string, below ...*cobra.Command) *cobra.Command {
	var names []string
	for _, c := range below {
		names = append(names, c.Name())
	}
	cmd := &cobra.Command{
		Use: use, Short: short,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("%s has no command %q: %s", use, args[0], strings.Join(names, ", "))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(below...)
	return cmd
}

// outputFormat is the value of the flag -o.
type outputFormat string

const (
	asTable outputFormat = "table"
	asJSON  outputFormat = "json"
)

// String, Set and Type implement pflag.Value.
func (f *outputFormat) String() string { return string(*f) }

func (f *outputFormat) Set(s string) error {
	switch v := outputFormat(s); v {
	case asTable, asJSON:
		*f = v
		return nil
	}
	return fmt.Errorf("unknown format %q: table or json", s)
}

func (f *outputFormat) Type() string { return "table|json" }
