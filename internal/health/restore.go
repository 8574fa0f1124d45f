package health

import "time"

// MaxRestores limits Condition.Restores.
const MaxRestores = 20

// Restore says that an operator has replaced a volume's files.
type Restore struct {
	// Claim is namespace/name.
	Claim string    `json:"claim"`
	At    time.Time `json:"at"`
	// BackupAt is the time of the restored backup. It is zero if none was used.
	BackupAt time.Time `json:"backupAt,omitzero"`
	// Released means that the claim has left its files behind on another server.
	Released bool `json:"released,omitempty"`
}
