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

// dumpSelection returns pg_dump's arguments for some tables, or without any, for the whole database.
func (s session) dumpSelection(ctx context.Context, login *proto.DatabaseLogin, tables []string) ([]string, error) {
	if len(tables) == 0 {
		return []string{"--format=custom"}, nil
	}
	psql, err := findProgram("psql")
	if err != nil {
		return nil, err
	}

	// The key keeps psql from running backslash commands that the application has hidden in its schema.
	// A pg_dump without that protection refuses the option.
	args := []string{"--format=plain", "--strict-names", "--restrict-key=" + rand.Text()}
	for _, table := range tables {
		list := exec.CommandContext(ctx, psql, "-XAtq0", "--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse",
			"--set=table="+table)
		list.Env, list.Stdin, list.Stderr = loginEnvironment(login), strings.NewReader(listTables), s.Stderr
		patterns, err := list.Output()
		if err != nil {
			return nil, fmt.Errorf("can't find the table %s in %s: name it as in SQL, such as sales.orders. "+
				"If a copy lacks it, restore an earlier dump with --at (psql: %w)", table, login.Name, err)
		}
		for pattern := range strings.SplitSeq(strings.TrimSuffix(string(patterns), "\x00"), "\x00") {
			args = append(args, "--table="+pattern)
		}
	}
	return args, nil
}
