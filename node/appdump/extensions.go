package appdump

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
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

var refusedExtension = regexp.MustCompile(
	`(?:create extension "|Command was: CREATE EXTENSION IF NOT EXISTS "?)([\w-]+)`)

// explainExtension adds the remedy to the error of a load that couldn't create an extension, or turn off
// foreign keys.
func explainExtension(err error, database string) error {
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
