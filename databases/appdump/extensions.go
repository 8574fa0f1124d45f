package appdump

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"kineshim/databases/applications"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
)

// schemasBytes include a dump's schemas and extensions, which precede its other objects.
const schemasBytes = 1 << 20

var (
	createExtension = regexp.MustCompile(`CREATE EXTENSION IF NOT EXISTS "?([\w-]+)"? WITH SCHEMA (\w+|"[^"\n]+");`)
	otherObject     = regexp.MustCompile(`CREATE (TABLE|FUNCTION|PROCEDURE) |COPY |INSERT INTO `)
)

// extensionSchemas returns the schemas that a plain or custom dump creates for its extensions, by extension. They
// must exist before the load, so the returned dump has comments of the same length instead of their statements.
func extensionSchemas(dump io.Reader) (schemas map[string]string, whole io.Reader, err error) {
	head, err := io.ReadAll(io.LimitReader(dump, schemasBytes))
	if err != nil {
		return nil, nil, err
	}
	edited := bytes.Clone(head)
	if at := otherObject.FindIndex(head); at != nil {
		head = head[:at[0]]
	}
	schemas = map[string]string{}
	for _, m := range createExtension.FindAllSubmatch(head, -1) {
		statement := "CREATE SCHEMA " + string(m[2]) + ";"
		if at := max(bytes.Index(head, []byte(statement+"\n")), bytes.Index(head, []byte(statement+"\r\n"))); at >= 0 {
			copy(edited[at:], "--")
			schemas[string(m[1])] = strings.Trim(string(m[2]), `"`)
		}
	}
	return schemas, io.MultiReader(bytes.NewReader(edited), dump), nil
}

// extensionEntry matches a line of pg_restore --list. Unlike the dump's SQL, that can't be imitated with
// a name or a comment.
var extensionEntry = regexp.MustCompile(`(?m)^\d+; 3079 \d+ EXTENSION - (\w+) $`)

// withConnectingExtensions adds those of applications.ConnectingExtensions that a custom dump has.
func (d Databases) withConnectingExtensions(
	ctx context.Context, a postgres.Application, dump io.Reader,
) (_ postgres.Application, whole io.Reader, _ error) {
	var head, list bytes.Buffer
	err := d.feed(ctx, io.TeeReader(dump, &head), pgexec.Program{Name: "pg_restore", Args: []string{"--list"}, Out: &list})
	if _, malformed := errors.AsType[*exec.ExitError](err); err != nil && !malformed { // the load reports that
		return a, nil, err
	}
	whole = io.MultiReader(&head, dump)

	var unlisted []string
	for _, m := range extensionEntry.FindAllStringSubmatch(list.String(), -1) {
		listed := slices.ContainsFunc(a.Extensions, func(entry string) bool {
			name, _ := postgres.SplitExtension(entry)
			return name == m[1]
		})
		if !listed && slices.Contains(applications.ConnectingExtensions, m[1]) {
			unlisted = append(unlisted, m[1])
		}
	}
	if len(unlisted) == 0 {
		return a, whole, nil
	}

	schemas, whole, err := extensionSchemas(whole)
	if err != nil {
		return a, nil, fmt.Errorf("read the dump: %w", err)
	}
	maps.Copy(schemas, a.ExtensionSchemas)
	a.Extensions, a.ExtensionSchemas = slices.Concat(a.Extensions, unlisted), schemas
	return a, whole, nil
}

var refusedExtension = regexp.MustCompile(
	`(?:create extension "|Command was: CREATE EXTENSION IF NOT EXISTS "?)([\w-]+)`)

// explainRefusal adds the remedy to the error of a load that couldn't create an extension, or turn off
// foreign keys.
func explainRefusal(err error, database string) error {
	if strings.Contains(fmt.Sprint(err), `permission denied to set parameter "session_replication_role"`) {
		return fmt.Errorf("%w. Allow that, and try again: shimctl database create %s --allow-bulk-load", err, database)
	}
	if m := refusedExtension.FindStringSubmatch(fmt.Sprint(err)); m != nil {
		return fmt.Errorf("%w. Add %s to the database's extensions, and try again: "+
			"shimctl database create %s --extension %[2]s", err, m[1], database)
	}
	return err
}

// CheckPackages returns an error if this server lacks the database's locale or one of its extensions.
func (d Databases) CheckPackages(ctx context.Context, name string) error {
	a, err := d.find(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Postgres.Conf.Packages().Missing(ctx, a)...)
}
