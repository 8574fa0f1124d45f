// Package passwords stores the passwords of PostgreSQL's roles.
package passwords

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"
	"kineshim/postgres"
)

// File, in the data directory, has the passwords of PostgreSQL's roles. Both data nodes have
// the same ones.
const File = "secrets.json"

// Generate returns the content of File for a new cluster.
func Generate() ([]byte, error) { return json.MarshalIndent(postgres.NewSecrets(), "", "  ") }

// SaveEncoded writes File, readable only by kineshim's user. PostgreSQL's user may need to
// enter the data directory itself.
func SaveEncoded(dir string, secrets []byte) error {
	if err := checkedjson.Verify(secrets); err != nil {
		return fmt.Errorf("the %s of the server that enrolled this one is damaged: %w", File, err)
	}
	if err := fsutil.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return fsutil.WriteDurably(filepath.Join(dir, File), append(checkedjson.Seal(secrets), '\n'), 0o600)
}

// Load reads the passwords.
func Load(dir string) (postgres.Secrets, error) {
	var s postgres.Secrets
	path := filepath.Join(dir, File)
	b, err := fsutil.ReadFile(path)
	if err != nil {
		return s, fmt.Errorf("read the cluster's secrets: %w", err)
	}
	if err := checkedjson.Unmarshal(b, &s); err != nil {
		return s, fmt.Errorf("read the cluster's secrets %s: %w", path, err)
	}
	return s, nil
}
