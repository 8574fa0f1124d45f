package backupcmd

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/databases/appsecret"
	"kineshim/internal/process/service"
	"kineshim/proto"
)

// databaseCheck keeps an undeleted application from starting without its database. A labeled Secret would
// create that again, but empty.
type databaseCheck struct {
	databases proto.DatabasesClient
	// restoreFlags select the undelete's moment and destination, each after a space.
	restoreFlags string
}

// obstacle returns "" unless the Secret has the credentials of a database that is gone.
func (c databaseCheck) obstacle(ctx context.Context, secret metav1.Object) (string, error) {
	name := secret.GetAnnotations()[appsecret.Annotation]
	if name == "" {
		return "", nil
	}

	all, err := c.databases.List(ctx, &proto.ListDatabasesRequest{})
	if err != nil {
		return "", fmt.Errorf("check that the database of the Secret %s exists: %w", secret.GetName(), err)
	}
	if all.Find(name).GetExists() {
		return "", nil
	}

	name = service.ShellQuote(name) // whoever can write the Secret chooses it
	create := fmt.Sprintf("Create it: sudo shimctl database create %s --secret %s/%s",
		name, secret.GetNamespace(), secret.GetName())
	if secret.GetAnnotations()[appsecret.RequestAnnotation] != "" {
		create = "Wait until sudo shimctl database list shows it again, empty."
	}
	return fmt.Sprintf("its database %s has been dropped.\n    %s\n"+
		"    Then restore its rows on the primary: sudo shimctl backup restore --database %[1]s%[3]s",
		name, create, c.restoreFlags), nil
}
