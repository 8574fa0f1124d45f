// Command shimctl is the operators' tool: it shows a cluster's state and controls which node is the
// primary. It uses the API kineshim.v1.Control through a data node's socket. The nodes decide what
// is safe; shimctl only explains their responses.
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

	"kineshim/internal/cli/termsafe"
	"kineshim/internal/cli/textinput"
	"kineshim/internal/pki"
	"kineshim/internal/process/service"
)

// Exit codes, for scripts. They are documented in docs/reference.md and must not change.
const (
	exitFine       = 0 // success; status: available and armed
	exitFailed     = 1 // no node reachable, interrupted, or anything else
	exitUsage      = 2 // invalid command line; no request was sent
	exitNotArmed   = 3 // status: available, but no automatic failover would succeed
	exitNotServing = 4 // status: the datastore is unavailable
	exitUnsafe     = 5 // refused, because it is not safe
	exitDamaged    = 6 // verify: a copy of the data is damaged
)

const (
	defaultSocket  = "/var/lib/kineshim/control.sock"
	socketEnv      = "KINESHIM_SOCKET"
	credentialsEnv = "KINESHIM_CREDENTIALS"
	// defaultTimeout limits each request except a promotion. A node responds from memory within
	// milliseconds, so one that takes seconds is hung, and the next socket is tried.
	defaultTimeout = 3 * time.Second
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), service.StopSignals()...)
	context.AfterFunc(ctx, stop) // a second signal kills the process, which may be blocked on a disk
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

// exitError makes the command exit with a specific code. A nil err prints nothing, because stdout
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
	remote  *pki.Credentials
	service serviceState
	// printsJSON means that text from the nodes is passed through unchanged.
	printsJSON bool
}

func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "shimctl",
		Short: "show and control a kineshim cluster",
		Long: `shimctl shows the state of a kineshim cluster and controls which node is the primary.

It connects to the local kineshim through its control socket, ` + defaultSocket + `.
To use another socket, set --socket or ` + socketEnv + ` (a colon-separated list).
Multiple sockets are tried in order until one responds. The socket requires root: use sudo.

From another machine, pass --credentials FILE (or set ` + credentialsEnv + `).
"kineshim operator" creates that file and determines which commands it allows.

Exit codes: 0 success, 1 error, 2 usage error, 3 available but not armed (status), 4 datastore
unavailable (status), 5 refused as unsafe, 6 damaged data (verify).`,
		Example: `  shimctl status                   show the cluster's state
  shimctl status --watch           refresh it every second
  shimctl promote node2            switch over to node2 without losing writes
  shimctl promote node2 --force    promote node2 even if it lacks writes; asks for confirmation
  shimctl wait                     wait until failover is armed
  shimctl history                  list failovers and other changes
  shimctl pause                    disable automatic failover for maintenance
  shimctl doctor                   check this machine and suggest fixes
  shimctl --socket /srv/node1/control.sock --socket /srv/node2/control.sock status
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
	flags.StringArrayVar(&a.sockets, "socket", nil, "`path` of a node's control socket; can be repeated")
	flags.StringVar(&a.credentials, "credentials", "",
		"connect from another machine, with a `file` from kineshim operator")
	flags.StringArrayVar(&a.nodes, "node", nil, "a node's `host:port`, overriding those in --credentials; can be repeated")
	flags.DurationVar(&a.timeout, "timeout", defaultTimeout, "timeout for each request to a node")
	addGroup(root, "everyday", "Everyday Commands:",
		a.statusCommand(), a.waitCommand(), a.historyCommand(), a.doctorCommand(), a.workloadsCommand(),
		a.versionCommand())
	addGroup(root, "maintenance", "Maintenance Commands:",
		a.promoteCommand(), a.pauseCommand(), a.resumeCommand(), a.maintenanceCommand(), a.shutdownCommand(),
		a.upgradeCheckCommand(), a.upgradeFinishCommand(), a.postgresCommand(), a.certificatesCommand())
	addGroup(root, "data", "Data Commands:",
		a.backupCommand(), a.snapshotCommand(), a.importCommand(), a.exportCommand(), a.verifyCommand())
	addGroup(root, "setup", "Setup Commands:",
		a.configCommand(), a.k3sCommand(), a.notifyCommand(), a.operatorCommand())
	addGroup(root, "emergency", "Emergency Commands (also promote --force):",
		a.nodeCommand(), a.witnessCommand(), a.serveCommand(), a.lostWritesCommand())
	root.SetHelpCommandGroupID("everyday")
	return root
}

// addGroup adds commands to root, under a heading of its help.
func addGroup(root *cobra.Command, id, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})
	for _, c := range commands {
		c.GroupID = id
	}
	root.AddCommand(commands...)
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

// group returns a command that only has subcommands. It is runnable and shows its help, because
// otherwise cobra would show the help for a misspelled subcommand too, and report success.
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
