package observed

import "time"

// In this file, a claim is NAMESPACE/NAME. The types name their server, because the daemon sets the subject later.

// FailedVolumeBackups are a server's claims whose last backup has failed. ResticErr is set if restic can't run.
type FailedVolumeBackups struct {
	Server, ResticErr string
	Claims            []ClaimsError
}

// ClaimsError is an error that concerns some claims.
type ClaimsError struct {
	Claims []string
	Err    string
}

// FailedVolumeUpkeep is the nightly check and pruning. Without Err, it is overdue.
type FailedVolumeUpkeep struct{ Err string }

// StaleVolumes are those without a recent backup.
type StaleVolumes struct {
	Unbound []UnboundClaim
	Old     []OldVolumeBackup
}

// UnboundClaim has lost its PersistentVolume.
type UnboundClaim struct {
	Claim string
	// Operation is the command of shimctl volumes that was interrupted on Server; "": none.
	Operation, Server string
}

// OldVolumeBackup is a claim's last backup. At is zero if there is none.
type OldVolumeBackup struct {
	Claim, Server string
	At            time.Time
}

// SetAside are the directories that restores and moves have left on a server, the most important first.
type SetAside struct {
	Server      string
	Directories []Leftover
}

// Leftover has replaced files, unless it is an unfinished Download, or the old copy of a volume that has Moved.
type Leftover struct {
	Path string
	// Claim is "" if it has been deleted.
	Claim           string
	Download, Moved bool
}

// RestoreObstacles keep a server from restoring the other one's volumes. Lists of claims begin with the largest.
type RestoreObstacles struct {
	Server string
	// NoRestic has no claims if restic works.
	NoRestic   ClaimsError
	Unreadable []ClaimsError
	Full       []FullStorage
	// NotAllowed has the claims by their parent directory, which AllowedFile lacks. Warnings are about that file.
	NotAllowed  map[string][]string
	AllowedFile string
	Warnings    []string
}

// FullStorage is a storage directory without space for some claims. If Files is set, it lacks inodes for that many.
type FullStorage struct {
	Claims                             []string
	Path                               string
	NeedBytes, ReserveBytes, FreeBytes int64
	// HoleBytes of NeedBytes would be saved by a restic that keeps sparse files.
	HoleBytes int64
	Files     int64
}
