package backupcmd

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/backup/catalog"
	"kineshim/databases/appsecret"
	"kineshim/internal/process/service"
	"kineshim/proto"
)

// databaseCheck keeps an undeleted application from starting without its rows. A labeled Secret would
// create a dropped database again, but empty.
type databaseCheck struct {
	databases proto.DatabasesClient
	dumps     databaseDumps
}

// databaseDumps advises on the restore of a database.
type databaseDumps struct {
	backup catalog.Catalog
	// current is the running cluster's history.
	current catalog.History
	// sourceFlags name the backup's destination, each after a space.
	sourceFlags string
}

// obstacle is an undelete.Request's CheckSecret.
func (c databaseCheck) obstacle(ctx context.Context, secret metav1.Object, isReplaced bool) (string, error) {
	name := secret.GetAnnotations()[appsecret.Annotation]
	if name == "" {
		return "", nil
	}

	request := new(proto.ListDatabasesRequest)
	if isReplaced { // as it is when the database is created again
		request.Inspect = name
	}
	all, err := c.databases.List(ctx, request)
	if err != nil {
		return "", fmt.Errorf("check the database of the Secret %s: %w", secret.GetName(), err)
	}

	quoted := service.ShellQuote(name) // whoever can write the Secret chooses it
	switch d := all.Find(name); {
	case !d.GetExists():
		return fmt.Sprintf("its database %s has been dropped.\n    %s\n    %s",
			quoted, createRemedy(quoted, secret), c.dumps.lastDumpRemedy(name)), nil
	case d.Empty && len(c.dumps.backup.Dumps(name)) > 0:
		return fmt.Sprintf("its database %s is empty.\n    %s", quoted, c.dumps.chosenDumpRemedy(name)), nil
	}
	return "", nil
}

func createRemedy(database string, secret metav1.Object) string {
	if secret.GetAnnotations()[appsecret.RequestAnnotation] != "" {
		return "Wait until sudo shimctl database list shows it again, empty."
	}
	return fmt.Sprintf("Create it: sudo shimctl database create %s --secret %s/%s",
		database, secret.GetNamespace(), secret.GetName())
}

// lastDumpRemedy names the dump by its time, because the empty database will soon have a newer one. The dump may
// be newer than the deletion, since a database outlives its namespace.
func (d databaseDumps) lastDumpRemedy(database string) string {
	last, err := d.backup.DumpAt(database, catalog.Moment{Current: d.current})
	if err != nil { // there is none, or the operator must choose a history
		return d.chosenDumpRemedy(database)
	}
	return "Then restore its rows on the primary: " + d.restoreCommand(database, atFlag(last))
}

func (d databaseDumps) chosenDumpRemedy(database string) string {
	return "Find its last dump with rows: sudo shimctl backup list" + d.sourceFlags +
		"\n    Restore that on the primary: " + d.restoreCommand(database, "--at TIME")
}

func (d databaseDumps) restoreCommand(database, at string) string {
	return fmt.Sprintf("sudo shimctl backup restore --database %s %s%s",
		service.ShellQuote(database), at, d.sourceFlags)
}
