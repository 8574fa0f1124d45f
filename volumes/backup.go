package volumes

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"
)

// Source is the one directory whose files count as a claim's. It is a stored format.
type Source struct {
	Server string `json:"server"`
	Path   string `json:"path"`
	// Directory distinguishes it from any other directory that appears at that path: see Identify.
	Directory string `json:"directory"`
	// Generation increases with each restore or release. It is 0 before the first backup.
	Generation int64 `json:"generation"`
}

// Backup is one restic snapshot of a volume. It is a stored format.
type Backup struct {
	// ID is the snapshot's, and Cluster names its repository.
	ID      string `json:"id,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	Claim
	Source
	// Sequence counts a claim's backups.
	Sequence int64     `json:"sequence"`
	Time     time.Time `json:"time"`
	Bytes    int64     `json:"bytes"`
	// DiskBytes is Bytes without holes. It is also 0 in a backup by an older release.
	DiskBytes int64 `json:"diskBytes,omitempty"`
	// Files counts regular files and mount points.
	Files int64 `json:"files"`
	// Moment is the same for the backups of one pause. It is 0 unless the files are known to be
	// complete and from one point in time.
	Moment int64 `json:"moment,omitempty"`
}

// Compare orders one claim's backups, the oldest first. A wrong clock doesn't change that order.
func Compare(a, b Backup) int {
	return cmp.Or(cmp.Compare(a.Generation, b.Generation), cmp.Compare(a.Sequence, b.Sequence),
		a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID))
}

// tagPrefix precedes a Backup's JSON, which is in base64 because restic splits tags at commas.
const tagPrefix = "kineshim="

// Tags returns the snapshot's tags. The first one is for people.
func (b Backup) Tags() ([]string, error) {
	encoded, err := json.Marshal(b)
	return []string{b.Ref(), tagPrefix + base64.RawURLEncoding.EncodeToString(encoded)}, err
}

// ParseBackup reverses Tags. It returns false for a snapshot that isn't ours.
func ParseBackup(cluster, id string, tags []string) (b Backup, ok bool) {
	for _, tag := range tags {
		text, ours := strings.CutPrefix(tag, tagPrefix)
		encoded, err := base64.RawURLEncoding.DecodeString(text)
		if ours && err == nil && json.Unmarshal(encoded, &b) == nil {
			b.Cluster = cluster
			b.ID = id
			return b, b.UID != ""
		}
	}
	return Backup{}, false
}
