package probe

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgmonitor"
	"kineshim/internal/fsutil"
)

// StaleCollations needs root, to read the password.
func (LocalPostgres) StaleCollations(ctx context.Context, dataDir, socketDir string,
	port int) ([]postgres.StaleCollation, error) {
	b, err := fsutil.ReadFile(filepath.Join(dataDir, "secrets.json"))
	if err != nil {
		return nil, err
	}
	var secrets postgres.Secrets
	if err := json.Unmarshal(b, &secrets); err != nil {
		return nil, err
	}
	return pgmonitor.FindStaleCollations(ctx, socketDir, port, secrets.Superuser)
}

// Replaced reads which code the postmaster has in memory.
func (LocalPostgres) Replaced(pgdata string) []string {
	b, err := fsutil.ReadFile(filepath.Join(pgdata, "postmaster.pid"))
	if err != nil {
		return nil
	}
	first, _, _ := strings.Cut(string(b), "\n")
	pid, err := strconv.Atoi(strings.TrimSpace(first))
	if err != nil {
		return nil
	}
	proc := filepath.Join("/proc", strconv.Itoa(pid))
	dir, err1 := os.Stat(pgdata)
	cwd, err2 := os.Stat(filepath.Join(proc, "cwd"))
	if err1 != nil || err2 != nil || !os.SameFile(dir, cwd) { // a stale PID file; the PID has been reused
		return nil
	}
	maps, _ := os.ReadFile(filepath.Join(proc, "maps"))
	return replacedFiles(string(maps))
}

// replacedFiles returns the deleted files with code in /proc/PID/maps, whose columns are address,
// mode, offset, device, inode and path.
func replacedFiles(maps string) []string {
	var names []string
	for line := range strings.Lines(maps) {
		fields := strings.Fields(line)
		if len(fields) == 7 && strings.Contains(fields[1], "x") && fields[6] == "(deleted)" {
			names = append(names, filepath.Base(fields[5]))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
