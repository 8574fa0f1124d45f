// Command shimctl is the operators' tool: it shows a cluster's state and controls which node is the
// primary. It uses the API kineshim.v1.Control through a data node's socket. The nodes decide
// whether a change to the cluster is safe. Work that needs root is shimctl's own: it configures k3s,
// and the units in deploy/systemd run it for checks, images, workloads, volumes and restarts.
//
// This package only arranges the commands. They are in the packages whose names end in cmd, and
// what they share is in internal/.
package main

import (
	"context"
	"os"
	"os/signal"

	"github.com/spf13/cobra"

	"kineshim/backup/store/dirstore"
	"kineshim/cmd/shimctl/backupcmd"
	"kineshim/cmd/shimctl/configcmd"
	"kineshim/cmd/shimctl/databasecmd"
	"kineshim/cmd/shimctl/doctorcmd"
	"kineshim/cmd/shimctl/explaincmd"
	"kineshim/cmd/shimctl/failovercmd"
	"kineshim/cmd/shimctl/imagescmd"
	"kineshim/cmd/shimctl/integritycmd"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/k3scmd"
	"kineshim/cmd/shimctl/membercmd"
	"kineshim/cmd/shimctl/reportcmd"
	"kineshim/cmd/shimctl/restartcmd"
	"kineshim/cmd/shimctl/statuscmd"
	"kineshim/cmd/shimctl/transfercmd"
	"kineshim/cmd/shimctl/upgradecmd"
	"kineshim/cmd/shimctl/volumescmd"
	"kineshim/cmd/shimctl/workloadscmd"
	"kineshim/internal/process/pgenv"
	"kineshim/internal/process/service"
	"kineshim/internal/version"
)

func main() {
	dirstore.Isolate(os.Args[1:])
	pgenv.Hide()
	ctx, stop := signal.NotifyContext(context.Background(), service.StopSignals()...)
	context.AfterFunc(ctx, stop) // a second signal kills the process, which may be blocked on a disk
	code := command.Execute(ctx, newRoot, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

func newRoot(a *command.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "shimctl",
		Short: "show and control a kineshim cluster",
		Long: `shimctl operates kineshim, a Kubernetes datastore for two servers and a witness. It shows what is
up and what to do, and manages applications, backups and maintenance. Run it on a server, as root.`,
		Example: `  shimctl status                               show what is up, and what to do
  shimctl doctor                               check this server, and suggest fixes
  shimctl workloads                            show which applications survive a server's failure
  shimctl database create shop                 create a database for an application
  shimctl backup setup /mnt/nas/kineshim       back up continuously, here to a NAS
  shimctl backup restore --database shop       restore that database from the backup
  shimctl maintenance restart                  restart both servers in turn
  shimctl promote node2                        switch over to node2, without losing writes
  shimctl explain disk_trouble                 explain a code, a term or an alert`,
	}
	a.SetUp(root)

	// The flag isn't persistent, because k3s install-command has a --version of its own.
	root.Flags().Bool("version", false, "print the version")
	root.Version = version.Version
	root.SetVersionTemplate("{{.Version}}\n")

	addGroup(root, "everyday", "Everyday Commands:",
		statuscmd.NewStatus(a),
		statuscmd.NewWait(a),
		statuscmd.NewHistory(a),
		doctorcmd.NewDoctor(a),
		explaincmd.NewExplain(a),
		workloadscmd.NewWorkloads(a),
		reportcmd.NewReport(a),
		upgradecmd.NewVersion(a))
	addGroup(root, "maintenance", "Maintenance Commands:",
		failovercmd.NewPromote(a),
		failovercmd.NewPause(a),
		failovercmd.NewResume(a),
		workloadscmd.NewMaintenance(a, restartcmd.NewRestart(a), restartcmd.NewWindow(a)),
		failovercmd.NewShutdown(a),
		upgradecmd.NewUpgradeCheck(a),
		upgradecmd.NewUpgradeFinish(a),
		upgradecmd.NewPostgres(a),
		membercmd.NewCertificates(a))
	addGroup(root, "data", "Data Commands:",
		backupcmd.NewBackup(a),
		volumescmd.NewVolumes(a),
		databasecmd.NewDatabase(a),
		transfercmd.NewSnapshot(a),
		transfercmd.NewImport(a),
		transfercmd.NewExport(a),
		integritycmd.NewVerify(a))
	addGroup(root, "setup", "Setup Commands:",
		configcmd.NewConfig(a),
		k3scmd.NewK3s(a),
		imagescmd.NewImages(a),
		configcmd.NewNotify(a),
		membercmd.NewOperator(a))
	addGroup(root, "emergency", "Emergency Commands (also promote --force):",
		membercmd.NewNode(a),
		membercmd.NewWitness(a),
		failovercmd.NewServe(a),
		integritycmd.NewLostWrites(a))
	root.SetHelpCommandGroupID("everyday")
	command.CheckHelpTopics(root)
	setUpHelp(root)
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
