package kinedb

import (
	"cmp"
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"kineshim/internal/netio/mdns"
	"kineshim/internal/process/pgenv"
	"kineshim/kineshim/snapshot"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

// OpenPostgres opens kine's database in PostgreSQL. Its address is kine's, postgres://...; what is
// missing there comes from libpq's variables and ~/.pgpass. files may be nil.
func OpenPostgres(ctx context.Context, address string, files *TLSFiles) (*snapshot.Content, io.Closer, error) {
	db, err := connectPostgres(ctx, address, files)
	if err != nil {
		return nil, nil, err
	}
	var exists bool
	err = db.QueryRowContext(ctx, "SELECT to_regclass('kine') IS NOT NULL").Scan(&exists)
	if err == nil && !exists {
		err = ErrNoTable
	}
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return begin(ctx, db, postgresDialect, nil)
}

// undefinedDatabase is PostgreSQL's error code for a database that doesn't exist.
const undefinedDatabase = "3D000"

// connectPostgres connects to the database that kine uses, whose name it converts to lowercase. If
// that doesn't exist, it tries the name as it was typed.
func connectPostgres(ctx context.Context, address string, files *TLSFiles) (*sql.DB, error) {
	u, err := parsePostgres(address)
	if err != nil {
		return nil, err
	}
	files.addTo(u)
	for _, u.Path = range slices.Compact([]string{strings.ToLower(u.Path), u.Path}) {
		cfg, invalid := pgenv.Reveal(pgx.ParseConfig, u.String())
		if invalid != nil { // the error may contain the password
			return nil, errors.New("the address has an invalid port or parameter, a PG* variable is invalid, " +
				"or a certificate or key can't be read")
		}
		db := stdlib.OpenDB(*cfg)
		if err = db.PingContext(ctx); err == nil {
			return db, nil
		}
		err = errors.Join(err, db.Close())
		if refused, ok := errors.AsType[*pgconn.PgError](err); !ok || refused.Code != undefinedDatabase {
			break
		}
	}
	return nil, mdns.Explain(err)
}

// OpenMySQL opens kine's database in MySQL or MariaDB. Its address is kine's, without mysql://:
// user:password@tcp(host:3306)/database. Without a password, MYSQL_PWD is used. tlsConfig may be
// nil.
func OpenMySQL(ctx context.Context, address string, tlsConfig *tls.Config) (*snapshot.Content, io.Closer, error) {
	cfg, err := parseMySQL(address, tlsConfig != nil)
	if err != nil {
		return nil, nil, err
	}
	cfg.Passwd = cmp.Or(cfg.Passwd, os.Getenv("MYSQL_PWD"))
	if tlsConfig != nil {
		cfg.TLS = tlsConfig.Clone() // the driver adds the server's name
	}
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, nil, err
	}
	db := sql.OpenDB(connector)
	var tables int
	err = db.QueryRowContext(ctx, "SELECT count(*) FROM information_schema.tables WHERE table_schema = database() AND "+
		"table_name = 'kine'").Scan(&tables)
	if err == nil && tables == 0 {
		err = fmt.Errorf("database %s: %w", cfg.DBName, ErrNoTable)
	}
	if err != nil {
		return nil, nil, errors.Join(mdns.Explain(err), db.Close())
	}
	return begin(ctx, db, mysqlDialect, nil)
}
