package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kineshim/backup/catalog"
	"kineshim/backup/manifest"
	"kineshim/backup/replay"
	"kineshim/backup/undelete"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/volumescmd"
	"kineshim/internal/process/service"
	"kineshim/proto"
	"kineshim/volumes/refill"
)

// undeletion is one run of shimctl backup undelete.
type undeletion struct {
	app     *command.App
	source  backupSource
	without []string
	yes     bool

	arg    string
	target undelete.Target
	// sourceFlags are the given flags that name the destination, each after a space.
	sourceFlags string
	// dumps is what read has found out about the databases' backups.
	dumps databaseDumps
}

func newUndelete(a *command.App) *cobra.Command { return new(undeletion).newCommand(a) }

func (u *undeletion) newCommand(a *command.App) *cobra.Command {
	u.app = a
	cmd := &cobra.Command{
		Use:   "undelete NAMESPACE | KIND/NAMESPACE/NAME",
		Short: "bring back a deleted namespace or object, with its volumes' files",
		Long: `undelete finds the moment before the deletion began, shows what it will create, and asks. It never
changes an object that exists, and creates no Job. Claims get their files on this server, from their
last backup, before any workload is created. If that isn't possible, or a Secret can't be read, it
stops before the workloads, and prints how to continue. If it is interrupted, run it again.`,
		Example: `  sudo shimctl backup undelete shop
  sudo shimctl backup undelete configmap/shop/prices
  sudo shimctl backup undelete shop --at "2026-12-26 14:05"`,
		Args: u.parse,
		RunE: withBackupNode(a, u.run),
	}
	u.source.addTo(cmd)
	u.source.moment.Add(cmd.Flags())

	f := cmd.Flags()
	f.Lookup("from").Usage = "read this `destination` instead of the cluster's"
	f.Lookup("revision").Usage = "the revision, instead of --at; without either, the moment before the deletion"
	f.StringSliceVar(&u.without, "without", nil,
		"continue without these `objects`, as KIND/NAME; such a claim is created empty, or stays as it is")
	f.BoolVar(&u.yes, "yes", false, "skip the confirmation")
	return cmd
}

func (u *undeletion) parse(cmd *cobra.Command, args []string) (err error) {
	if len(args) != 1 {
		return errors.New("name one namespace, or one object, such as configmap/shop/prices")
	}
	if u.source.KeyFile == "-" {
		return errors.New("undelete reads the recovery key more than once: save it in a file")
	}

	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && !slices.Contains([]string{"at", "revision", "history", "without", "yes"}, f.Name) {
			u.sourceFlags += " --" + f.Name + "=" + service.ShellQuote(f.Value.String())
		}
	})
	u.arg = args[0]
	u.target, err = undelete.ParseTarget(u.arg)
	return err
}

func (u *undeletion) run(ctx context.Context, n *client.Node, _ []string) error {
	objects, moment, err := u.read(ctx)
	if err != nil {
		return err
	}

	err = volumescmd.WithFiles(u.app, n, &u.source.Destination, moment.Time, u.sourceFlags, func(f refill.Files) error {
		return u.create(ctx, undelete.Request{
			API: refill.API{Kube: f.Kube}, Files: f, Objects: objects, Without: u.without,
			CheckSecret: databaseCheck{proto.NewDatabasesClient(n.Conn), u.dumps}.obstacle,
		})
	})
	if stop, ok := errors.AsType[*undelete.StoppedError](err); ok {
		return exitcode.Errorf(exitcode.Unsafe, "%w\nOnce that is fixed, continue with:\n  %s\n"+
			"Or continue WITHOUT their earlier content. A claim is then created empty, or stays as it is:\n  %s",
			err, u.command(moment), u.command(moment, stop.Objects...))
	}
	if err != nil {
		return fmt.Errorf("%w\nTo try again: %s", err, u.command(moment))
	}
	return nil
}

// read returns the objects, and a moment that selects them again.
func (u *undeletion) read(ctx context.Context) (_ []manifest.Object, m catalog.Moment, _ error) {
	b, err := openMoment(ctx, u.app, u.source, nil)
	if err != nil {
		return nil, m, err
	}
	defer b.close()

	current := b.moment.Current
	b.moment.Time = b.moment.Time.Truncate(time.Second) // as the printed commands have it
	if b.moment.Time.IsZero() && b.moment.Revision == 0 {
		if b.moment, err = u.findMoment(ctx, b); err != nil {
			return nil, m, err
		}
	}

	r, err := replayBackup(ctx, u.app, b, u.target.Wants)
	if err != nil {
		return nil, m, err
	}
	defer r.Close()
	fmt.Fprintf(u.app.Stdout, "From the backup of %s, revision %d. To choose another moment, use --at.\n",
		catalog.Format(r.DataTime()), r.Header.Revision)

	u.dumps = databaseDumps{r.Catalog, current, u.sourceFlags}
	b.moment.History = string(r.Base.History)
	objects, err := u.target.Objects(ctx, &r.Content)
	return objects, b.moment, err
}

// findMoment doesn't choose among several deletions: the last one may be that of an empty replacement.
func (u *undeletion) findMoment(ctx context.Context, b *openedBackup) (catalog.Moment, error) {
	show := u.app.NewProgress("searching the backup")
	found, err := undelete.Find(ctx, b.Archive, u.target, replay.Options{Moment: b.moment, Progress: show.Bytes})
	show.Clear()
	if err != nil {
		return catalog.Moment{}, err
	}
	if len(found) == 1 {
		fmt.Fprintf(u.app.Stdout, "Deleted %s.\n", found[0])
		return found[0].Before, nil
	}

	var choices strings.Builder
	for _, d := range found {
		fmt.Fprintf(&choices, "\nDeleted %s\n  %s", d, u.command(d.Before))
	}
	return catalog.Moment{}, exitcode.Errorf(exitcode.Unsafe,
		"the backup has %d deletions for %s. Run the command of the one that you want to undo:%s",
		len(found), u.target, &choices)
}

func (u *undeletion) create(ctx context.Context, q undelete.Request) error {
	p, err := undelete.NewPlan(ctx, q)
	if err != nil {
		return err
	}
	p.Write(u.app.Stdout)

	hasWork := p.HasWork()
	if hasWork && !u.yes {
		if err := u.app.Confirm(ctx, "undelete"); err != nil {
			return err
		}
	}
	if err := p.Run(ctx, u.app.Stdout); err != nil {
		return err
	}

	if hasWork {
		fmt.Fprintf(u.app.Stdout, "Undeleted %s.\n", u.target)
	} else {
		fmt.Fprintln(u.app.Stdout, "There is nothing to create.")
	}
	return nil
}

// command repeats this one for a moment, which later deletions then can't change.
func (u *undeletion) command(m catalog.Moment, without ...string) string {
	line := "sudo shimctl backup undelete " + service.ShellQuote(u.arg) + momentFlags(m)
	for _, object := range slices.Concat(u.without, without) {
		line += " --without=" + service.ShellQuote(object)
	}
	return line + u.sourceFlags
}

// momentFlags returns the flags that select a moment, each after a space.
func momentFlags(m catalog.Moment) string {
	if m.Time.IsZero() {
		return fmt.Sprintf(" --history=%s --revision=%d", m.History, m.Revision)
	}
	return " --history=" + m.History + " --at=" + service.ShellQuote(catalog.Format(m.Time))
}
