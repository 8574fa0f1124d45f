package databasecmd

import (
	"context"
	"crypto/rand"
	"fmt"
	"os/exec"
	"strings"

	"kineshim/proto"
)

// listTables prints pg_dump's patterns for a table, its partitions and the tables that inherit from it. Given
// only a partitioned table's name, pg_dump would write none of its rows.
const listTables = `WITH RECURSIVE family(oid) AS (
		SELECT :'table'::pg_catalog.regclass::oid
		UNION SELECT inhrelid FROM pg_catalog.pg_inherits JOIN family ON inhparent = family.oid)
	SELECT (pg_catalog.pg_identify_object('pg_catalog.pg_class'::pg_catalog.regclass, oid, 0)).identity FROM family`

// findParent prints the table of which a table is a partition.
const findParent = `SELECT inhparent::pg_catalog.regclass FROM pg_catalog.pg_inherits
	JOIN pg_catalog.pg_class c ON c.oid = inhrelid WHERE relispartition AND c.oid = :'table'::pg_catalog.regclass`

// dumpSelection returns pg_dump's arguments for some tables, or without any, for the whole database.
func (s session) dumpSelection(ctx context.Context, login *proto.DatabaseLogin, tables []string) ([]string, error) {
	if len(tables) == 0 {
		return []string{"--format=custom"}, nil
	}

	// The key keeps psql from running backslash commands that the application has hidden in its schema.
	// A pg_dump without that protection refuses the option.
	args := []string{"--format=plain", "--strict-names", "--restrict-key=" + rand.Text()}
	for _, table := range tables {
		// pg_dump attaches a partition before it creates its indexes, which then exist already.
		parents, err := s.queryTable(ctx, login, findParent, table)
		if err != nil {
			return nil, err
		}
		if len(parents) > 0 {
			return nil, fmt.Errorf("%s is a partition of %s, and can't be loaded alone: export %[2]s, "+
				`or copy the rows with \copy in shimctl database psql`, table, parents[0])
		}

		patterns, err := s.queryTable(ctx, login, listTables, table)
		if err != nil {
			return nil, err
		}
		for _, pattern := range patterns {
			args = append(args, "--table="+pattern)
		}
	}
	return args, nil
}

// queryTable returns the rows of a query about a table.
func (s session) queryTable(ctx context.Context, login *proto.DatabaseLogin, query, table string) ([]string, error) {
	psql, err := findProgram("psql")
	if err != nil {
		return nil, err
	}

	cmd := exec.CommandContext(ctx, psql, "-XAtq0", "--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse", "--set=table="+table)
	cmd.Env = loginEnvironment(login)
	cmd.Stdin = strings.NewReader(query)
	cmd.Stderr = s.Stderr
	rows, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("can't find the table %s in %s: name it as in SQL, such as sales.orders. "+
			"If a copy lacks it, restore an earlier dump with --at (psql: %w)", table, login.Name, err)
	}
	return strings.FieldsFunc(string(rows), func(r rune) bool { return r == 0 }), nil
}
