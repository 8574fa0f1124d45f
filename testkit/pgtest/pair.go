package pgtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5"

	"kineshim/testkit/pgtest/pgbin"
	"kineshim/testkit/wait"
)

// standbyName is the standby's application_name, its slot and its entry in
// synchronous_standby_names.
const standbyName = "standby"

// Pair is a primary and a standby with synchronous streaming replication. Its methods are for one
// goroutine at a time.
type Pair struct{ Primary, Standby *Server }

// StartPair creates both below dir, which must exist, be accessible to PostgreSQL's OS user, and
// have a path short enough for sockets. fsync is on; settings are name=value, for both. When it
// returns, commits wait for the standby's disk.
func StartPair(dir string, settings ...string) (*Pair, error) {
	bin, err := pgbin.Dir()
	if err != nil {
		return nil, err
	}
	server := func(name string) (*Server, error) {
		durable := []string{"fsync=on", "synchronous_commit=on"}
		s := newServer(filepath.Join(dir, name), bin, append(durable, settings...))
		return s, os.Mkdir(s.Dir, 0o700)
	}
	p := &Pair{}
	if p.Primary, err = server("primary"); err != nil {
		return nil, err
	}
	if p.Standby, err = server("standby"); err != nil {
		return nil, err
	}
	if err := p.start(); err != nil {
		return nil, errors.Join(fmt.Errorf("start pair: %w", err), p.Remove())
	}
	return p, nil
}

func (p *Pair) start() error {
	if err := p.Primary.found(); err != nil {
		return err
	}
	if err := p.clone(); err != nil {
		return err
	}
	if err := p.Standby.Resume(); err != nil {
		return err
	}
	if err := p.Primary.Exec("ALTER SYSTEM SET synchronous_standby_names = '" + standbyName + "'"); err != nil {
		return err
	}
	if err := p.Primary.Exec("SELECT pg_reload_conf()"); err != nil {
		return err
	}
	return p.waitSynchronous()
}

// clone copies the primary, and configures the copy as its standby.
func (p *Pair) clone() error {
	conninfo := fmt.Sprintf("host='%s' port=%d user=super password='%s' application_name=%s",
		p.Primary.Dir, Port, Password, standbyName)
	return p.Standby.run("pg_basebackup", "-d", conninfo, "-D", p.Standby.data(),
		"-X", "stream", "--checkpoint=fast",
		"--write-recovery-conf", "--create-slot", "--slot="+standbyName)
}

// waitSynchronous waits until the primary's commits wait for the standby.
func (p *Pair) waitSynchronous() error {
	ctx, cancel := context.WithTimeout(context.Background(), startBound)
	defer cancel()
	conn, err := pgx.Connect(ctx, p.Primary.SuperDSN("postgres"))
	if err != nil {
		return err
	}
	defer conn.Close(context.Background())
	return wait.Until(ctx, "the standby is synchronous", func() string {
		var state string
		err := conn.QueryRow(ctx,
			"SELECT coalesce(max(sync_state), 'absent') FROM pg_stat_replication WHERE state = 'streaming'").Scan(
			&state,
		)
		if err != nil || state != "sync" {
			return fmt.Sprintf("it is %q: %v", state, err)
		}
		return ""
	})
}

// Remove kills both servers and removes their files.
func (p *Pair) Remove() error { return errors.Join(p.Primary.Remove(), p.Standby.Remove()) }
