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

	"github.com/spf13/cobra"

	"kineshim/internal/cli/termsafe"
	"kineshim/internal/cli/textinput"
	"kineshim/internal/process/service"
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
