package volumescmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"syscall"
	"time"

	"kineshim/backup/catalog"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/internal/process/service"
	"kineshim/volumes"
	"kineshim/volumes/restore"
)

// phrases confirm the operations.
var phrases = map[volumes.Operation]string{
	volumes.Restore: "replace files", volumes.Release: "skip the backup", volumes.Move: "restart pods",
}

// outliveTerminal keeps a dropped SSH session from leaving pods stopped. It must precede the start of
// child processes, which inherit it. A confirmation that is still open fails with its input.
func outliveTerminal() {
	signal.Ignore(syscall.SIGHUP)
	service.OutliveLog()
}

func selectClaims(q *restore.Request, args []string) error {
	q.Claims = args
	if (len(args) == 0) == (q.Server == "") {
		return errors.New("name either claims, as NAMESPACE/CLAIM, or a server, with --server")
	}
	return nil
}

// carryOut shows a plan, asks, and runs it. It fails unless all selected applications are done.
func (s *session) carryOut(ctx context.Context, r restore.Restorer, p *restore.Plan, yes bool) error {
	writePlan(s.Stdout, p, s.Host.Server)
	if len(p.Applications) == 0 {
		return p.Refused
	}
	if p.Refused != nil {
		fmt.Fprintf(s.Stdout, "Some applications are LEFT OUT:\n%v\n", p.Refused)
	}

	if !yes {
		if err := s.app.Confirm(ctx, phrases[p.Operation]); err != nil {
			return err
		}
	}
	return s.Run(ctx, r, p)
}

func writePlan(out io.Writer, p *restore.Plan, here string) {
	for _, app := range p.Applications {
		if p.Operation == volumes.Move {
			fmt.Fprintln(out, describeMove(app, here))
			continue
		}
		for _, it := range app {
			fmt.Fprintln(out, describe(p.Operation, it, here))
		}
	}

	for _, note := range p.Notes {
		fmt.Fprintln(out, "Note:", note)
	}
}

func describe(operation volumes.Operation, it *restore.Item, here string) string {
	where := fmt.Sprintf("%s on %s", it.Ref(), here)
	if it.Server != here {
		where += " instead of " + it.Server
	}

	switch {
	case it.Backup.ID != "":
		return fmt.Sprintf("Restore %s, from %s.\n  Its pods restart, WITHOUT ANY LATER CHANGES.", where,
			describeBackup(it.Backup))
	case operation == volumes.Restore:
		return fmt.Sprintf("Create %s, empty.", where)
	case it.Here.Directory == "" || it.Here.Empty:
		return fmt.Sprintf("Use %s, with an EMPTY directory. Its backups will expire.", where)
	}
	return fmt.Sprintf("Use %s, with the files in %s. They will supersede its backups.", where, it.Path)
}

func describeBackup(b volumes.Backup) string {
	return fmt.Sprintf("the backup of %s (%s old, %s, made on %s)", catalog.Format(b.Time),
		render.Millis(max(0, time.Since(b.Time).Milliseconds())), bytesize.Format(b.Bytes), b.Server)
}
