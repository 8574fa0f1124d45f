package observed

import "time"

// RecoveryForecast is what keeps a server from recovering the other one's applications. With the code
// VolumeRecoveryLapsed, it has lasted an hour.
type RecoveryForecast struct {
	// Here would recover the applications of Other.
	Here, Other string
	// OtherIsSilent means that this is an outage.
	OtherIsSilent bool
	// Error is why there is no forecast at all.
	Error     string
	Obstacles []RecoveryObstacle
}

// RecoveryObstacle is about one application.
type RecoveryObstacle struct {
	Application, Reason string
	// NeedsBackup means that its next backup removes it.
	NeedsBackup bool
}

// ExcusedObstacle is an obstacle to a recovery that deserves no alarm of its own yet.
type ExcusedObstacle struct{}

// RecoveredVolumes were restored automatically, the latest first.
type RecoveredVolumes struct {
	Here   string
	Claims []RecoveredClaim
	// LeftBehind are claims of the same applications that haven't opted in, and stay on the server Other.
	LeftBehind []string
	Other      string
}

// RecoveredClaim lacks the changes from BackupAt to LastAlive. They are on the server From, in Path.
type RecoveredClaim struct {
	Ref, From, Path string
	// BackupAt is zero if it was empty then.
	BackupAt, LastAlive time.Time
}
