package postgres

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// walSegmentMB is the size of a WAL file. A promotion first writes and syncs a whole file for its
// new timeline, which takes most of its time. So this is a quarter of PostgreSQL's usual 16 MB.
// Smaller files would shorten it further, but slow down writes: a commit waits for each new one. A
// database keeps the size with which it was made, and the code works with any.
const walSegmentMB = 4

// initdbWhat names InitDB in the data directory's marker.
const initdbWhat = "initdb"

// InitDB makes a new database with data checksums and with this package's roles and database. It
// returns ErrExists if there is a data directory. The data directory appears, by a rename, only
// when it is complete.
func (s *Server) InitDB(ctx context.Context) error {
	release, err := s.acquire(ctx)
	if err != nil {
		return fmt.Errorf("initdb: %w", err)
	}
	defer release()
	if err := s.initDB(ctx); err != nil {
		return fmt.Errorf("initdb: %w", err)
	}
	return nil
}

func (s *Server) initDB(ctx context.Context) error {
	d, err := s.Inspect(ctx)
	if err != nil {
		return err
	}
	if d.Exists {
		return fmt.Errorf("%s: %w", s.cfg.DataDir, ErrExists)
	}
	if _, err := s.MajorVersion(ctx); err != nil {
		return err
	}
	fresh, err := s.freshDataDir(ctx)
	if err != nil {
		return err
	}
	verifiers, err := s.secrets.Load().verifiers()
	if err != nil {
		return err
	}
	pwfile := s.statePath("initdb.pw")
	if err := s.writeConfig(pwfile, []byte(verifiers[Superuser]+"\n")); err != nil {
		return err
	}
	defer os.Remove(pwfile)
	s.log.Info("making a new database", "dir", s.cfg.DataDir)
	initdb := s.command(syscall.SIGKILL, "initdb", "-D", fresh, "-U", Superuser, "-k", "--auth=scram-sha-256", "--pwfile="+pwfile,
		"-E", "UTF8", "--locale=C", "--no-instructions", fmt.Sprintf("--wal-segsize=%d", walSegmentMB))
	if err := s.tool(ctx, initdb, nil); err != nil {
		return err
	}
	if err := s.singleUser(ctx, fresh, "postgres", s.roleStatements(verifiers)); err != nil {
		return err
	}
	if err := s.singleUser(ctx, fresh, Database, ownTables); err != nil {
		return err
	}
	return s.replaceDataDir(ctx, fresh, initdbWhat)
}

func (s Secrets) verifiers() (map[string]string, error) {
	v := make(map[string]string)
	for role, password := range map[string]string{Superuser: s.Superuser, ReplicationRole: s.Replication, KineRole: s.Kine} {
		verifier, err := scramVerifier(password)
		if err != nil {
			return nil, err
		}
		v[role] = verifier
	}
	return v, nil
}

// roleStatements creates what database postgres must contain: the functions that pg_rewind needs on
// its source if it doesn't run as superuser (PostgreSQL documentation, pg_rewind, Notes), and
// pg_control's timeline.
func (s *Server) roleStatements(verifiers map[string]string) []string {
	return []string{
		fmt.Sprintf(`CREATE ROLE %s LOGIN REPLICATION PASSWORD '%s'`, ReplicationRole, verifiers[ReplicationRole]),
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_ls_dir(text, boolean, boolean) TO ` + ReplicationRole,
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_stat_file(text, boolean) TO ` + ReplicationRole,
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_read_binary_file(text) TO ` + ReplicationRole,
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean) TO ` + ReplicationRole,
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_control_checkpoint() TO ` + ReplicationRole,
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_control_recovery() TO ` + ReplicationRole,
		fmt.Sprintf(`CREATE ROLE %s LOGIN PASSWORD '%s'`, KineRole, verifiers[KineRole]),
		fmt.Sprintf(`CREATE DATABASE %s OWNER %s ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0`, Database, KineRole),
	}
}

// singleUser runs statements, one per line, in a server without network or other processes. The
// first error ends it. It uses initdb's settings, so nothing waits for a standby.
func (s *Server) singleUser(ctx context.Context, dir, database string, statements []string) error {
	cmd := s.command(syscall.SIGKILL, "postgres", "--single", "-D", dir,
		"-c", "exit_on_error=true",
		"-c", "synchronous_standby_names=",
		"-c", "log_min_error_statement=panic",
		"-c", "log_destination=stderr",
		database)
	cmd.Stdin = strings.NewReader(strings.Join(statements, "\n") + "\n")
	return s.tool(ctx, cmd, nil)
}

// freshDataDir removes what earlier attempts have left, and returns an empty directory beside the
// data directory.
func (s *Server) freshDataDir(ctx context.Context) (string, error) {
	if s.Running() {
		return "", ErrRunning
	}
	if err := CheckReplaceable(s.cfg.DataDir); err != nil {
		return "", err
	}
	if err := s.prepareDirs(); err != nil {
		return "", err
	}
	if err := s.killAll(ctx); err != nil {
		return "", err
	}
	s.releaseSharedMemory(ctx)
	fresh := s.cfg.DataDir + newSuffix
	if err := os.RemoveAll(fresh); err != nil {
		return "", err
	}
	return fresh, s.makeOwnDir(fresh)
}

// CheckReplaceable returns an error if no other directory could take the place of a data directory,
// because a file system is mounted there. A subvolume of btrfs can be renamed. Nor may one be
// mounted at a directory in it, such as pg_wal: after the machine's next start, it would cover what
// has taken that one's place.
func CheckReplaceable(dataDir string) error {
	places := []string{dataDir}
	entries, _ := os.ReadDir(dataDir) // there may be none yet
	for _, e := range entries {
		if e.IsDir() {
			places = append(places, filepath.Join(dataDir, e.Name()))
		}
	}
	for _, place := range places {
		var st unix.Statx_t
		err := unix.Statx(unix.AT_FDCWD, place, unix.AT_SYMLINK_NOFOLLOW, 0, &st)
		if err == nil && st.Attributes_mask&st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
			return fmt.Errorf("%s must not be a mount point: mount the disk at %s instead", place, filepath.Dir(dataDir))
		}
	}
	return nil
}

// replaceDataDir moves a complete, synced directory into the place of the data directory, and
// removes the old one. If that is impossible, it is left for RemoveReplaced.
func (s *Server) replaceDataDir(ctx context.Context, fresh, what string) error {
	if err := s.exchangeDataDir(ctx, fresh, what); err != nil {
		return err
	}
	if err := os.RemoveAll(s.cfg.DataDir + oldSuffix); err != nil {
		s.log.Warn("can't remove the replaced data yet", "error", err)
	}
	return nil
}

// exchangeDataDir is replaceDataDir, but keeps the old directory beside the new one.
func (s *Server) exchangeDataDir(ctx context.Context, fresh, what string) error {
	var d DataState
	if err := s.readControlOf(ctx, fresh, &d); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	// From here on ctx is ignored, because the rest is short.
	if err := s.markData(false, what, d.SystemID, false); err != nil {
		return err
	}
	if err := removeDurably(s.promotionMarkerPath()); err != nil {
		return err
	}
	old := s.cfg.DataDir + oldSuffix
	if err := os.RemoveAll(old); err != nil {
		return err
	}
	if err := os.Rename(s.cfg.DataDir, old); err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("the data directory must not be a mount point: %w", err)
	}
	if err := os.Rename(fresh, s.cfg.DataDir); err != nil {
		return err
	}
	if err := syncDir(filepath.Dir(s.cfg.DataDir)); err != nil {
		return err
	}
	if err := s.markData(true, what, d.SystemID, false); err != nil {
		return err
	}
	// Last, so that a crash in between costs only another clone.
	return removeDurably(s.damagePath())
}
