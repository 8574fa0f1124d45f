// Package k3ssetup configures the k3s server on a data node: it stores what both servers' k3s have
// in common, and writes k3s's drop-in configuration file from that.
//
// Only root can write the drop-in, so commands do that, and never the service.
package k3ssetup

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"kineshim/internal/fsutil"
	"kineshim/internal/process/service"
	"kineshim/k3s/k3sconfig"
)

// SettingsFile is in the data directory of each node whose k3s kineshim configures. It is there
// because the service passes it on to a node that joins, and can't read k3s's own files.
const SettingsFile = "k3s.json"

// WorkloadsRequestFile is in the data directory from init --k3s until moving pods has been enabled,
// which needs a running k3s. It is empty.
const WorkloadsRequestFile = "workloads-requested"

// RequestWorkloads creates that file.
func RequestWorkloads(dataDir string) error {
	uid, gid, err := service.Owner(dataDir)
	if err != nil {
		return err
	}
	return fsutil.WriteDurablyAs(filepath.Join(dataDir, WorkloadsRequestFile), nil, 0o600, uid, gid)
}

// Settings are what both servers' k3s have in common.
type Settings struct {
	k3sconfig.Tokens
	// MigrateFrom names the server that had a k3s with data when it became a member. While the
	// datastore is empty, no other k3s may start, because it would create a new cluster.
	MigrateFrom string `json:"migrateFrom,omitempty"`
	// RestoreOn names the server that restores a backup after kineshim init --from. No k3s may start
	// before that either.
	RestoreOn string `json:"restoreOn,omitempty"`
	// Rehearsal means that the cluster only tests a recovery, and must run no pod.
	Rehearsal bool `json:"rehearsal,omitempty"`
}

// tokenBytes is the entropy of a generated token.
const tokenBytes = 24

// NewTokens generates the tokens of a new k3s cluster.
func NewTokens() k3sconfig.Tokens {
	generate := func() string {
		b := make([]byte, tokenBytes)
		rand.Read(b) // never fails
		return hex.EncodeToString(b)
	}
	return k3sconfig.Tokens{Server: generate(), Agent: generate()}
}

// ReadEncoded returns the content of SettingsFile, for the other data node; nil if there is none.
func ReadEncoded(dataDir string) (json.RawMessage, error) {
	b, err := fsutil.ReadFile(filepath.Join(dataDir, SettingsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		_, err = Decode(b)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s in %s: %w", SettingsFile, dataDir, err)
	}
	return b, nil
}

// Decode parses the result of ReadEncoded. It returns nil for nil.
func Decode(encoded []byte) (*Settings, error) {
	if encoded == nil {
		return nil, nil
	}
	var s Settings
	if json.Unmarshal(encoded, &s) != nil { // the error could quote a token
		return nil, errors.New("the settings for k3s are not valid JSON")
	}
	return &s, s.Check()
}

// LoadSettings returns nil if kineshim doesn't configure k3s on this node.
func LoadSettings(dataDir string) (*Settings, error) {
	b, err := ReadEncoded(dataDir)
	if err != nil {
		return nil, err
	}
	return Decode(b)
}

// Encode returns the content of SettingsFile.
func (s Settings) Encode() json.RawMessage {
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		panic(err) // strings can always be encoded
	}
	return append(b, '\n')
}

// Save replaces SettingsFile atomically. Only the service's user can read it.
func (s Settings) Save(dataDir string) error {
	if err := s.Check(); err != nil {
		return fmt.Errorf("store k3s's tokens: %w", err)
	}
	uid, gid, err := service.Owner(dataDir)
	if err == nil {
		err = fsutil.WriteDurablyAs(filepath.Join(dataDir, SettingsFile), s.Encode(), 0o600, uid, gid)
	}
	if err != nil {
		return fmt.Errorf("store k3s's tokens: %w", err)
	}
	return nil
}
