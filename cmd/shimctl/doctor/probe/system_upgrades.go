package probe

import (
	"context"
	"encoding/json"
	"path/filepath"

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
