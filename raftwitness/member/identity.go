// Package member defines the identities of a cluster's members, their enrollment, and the files
// that store both.
package member

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/fsutil/checkedjson"
	"kineshim/internal/record"
)

// Peer is a voter as its peers see it.
type Peer struct {
	record.Member
	// Raft is the host:port on which the voter listens for Raft.
	Raft string `json:"raft"`
	// Peer and Postgres are the host:port on which a data node answers the other one. If they are
	// empty, the configuration has them. Voters don't use them.
	Peer     string `json:"peer,omitempty"`
	Postgres string `json:"postgres,omitempty"`
}

// Identity identifies a voter. It is created once, at enrollment, and never guessed: a voter
// without its identity file doesn't vote.
type Identity struct {
	ClusterID string `json:"clusterID"`
	// ServerID is the Raft server ID: the name, and random digits that distinguish this voter from
	// earlier ones of the same name.
	Name     string      `json:"name"`
	ServerID string      `json:"serverID"`
	Role     record.Role `json:"role"`
	// Founder is the name of the data node that creates the first database.
	Founder string `json:"founder"`
	// Promise is how long a voter refuses to vote for others after it has heard from a leader. All
	// voters must have the same value.
	Promise time.Duration `json:"promiseNanoseconds"`
	// Peers are all three voters at the time of enrollment, including this one. The cluster record
	// has the current ones.
	Peers []Peer `json:"peers"`
	// Incarnation, Generation and GenerationID are those of the first record that had this voter.
	// They are zero for the cluster's original voters. Only those start with a list of voters in
	// their Raft log: later ones learn it from the leader.
	Incarnation  uint64 `json:"incarnation,omitempty"`
	Generation   uint64 `json:"generation,omitempty"`
	GenerationID string `json:"generationID,omitempty"`
}

const identityFile = "identity.json"

// ErrNotEnrolled reports a directory without an identity file.
var ErrNotEnrolled = errors.New("not enrolled")

// NewServerID generates a server ID that no earlier voter of this name had.
func NewServerID(name string) string { return name + "-" + randomDigits() }

// NewRemoteServerID is NewServerID for a witness outside the site.
func NewRemoteServerID(name string) string { return name + "-" + record.RemoteMark + randomDigits() }

func randomDigits() string {
	b := make([]byte, 4)
	rand.Read(b)
	return hex.EncodeToString(b)
}

// clusterIDBytes is the length of a cluster ID, which is written in hexadecimal.
const clusterIDBytes = 8

// NewClusterID generates the ID of a new cluster.
func NewClusterID() string {
	b := make([]byte, clusterIDBytes)
	rand.Read(b)
	return hex.EncodeToString(b)
}

// IsClusterID reports whether the name has the form of an ID that NewClusterID generates.
func IsClusterID(name string) bool {
	b, err := hex.DecodeString(name)
	return err == nil && len(b) == clusterIDBytes
}

// LoadIdentity reads dir/identity.json. The error is ErrNotEnrolled if the file doesn't exist.
func LoadIdentity(dir string) (Identity, error) {
	var id Identity
	path := filepath.Join(dir, identityFile)
	b, err := fsutil.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return id, fmt.Errorf("%s: %w", path, ErrNotEnrolled)
	}
	if err != nil && !errors.Is(err, syscall.EIO) {
		return id, fmt.Errorf("read identity: %w", err)
	}
	if err == nil {
		err = checkedjson.Unmarshal(b, &id)
	}
	if err == nil {
		err = id.Validate()
	}
	if err != nil {
		return id, fmt.Errorf("read identity %s: %w (move the file aside before this machine joins again)", path, err)
	}
	return id, nil
}

// HasRaftLog reports whether dir has, or had, the Raft log of a voter.
func HasRaftLog(dir string) bool {
	entries, _ := os.ReadDir(dir) // an unreadable directory shows none
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		return e.Name() == "raft" || e.Name() == "raft.db" || e.IsDir() && strings.HasPrefix(e.Name(), "raft-")
	})
}

// Save writes dir/identity.json durably. It replaces only an earlier identity of the same member.
func (id Identity) Save(dir string) error {
	if err := id.Validate(); err != nil {
		return err
	}
	if old, err := LoadIdentity(dir); err == nil {
		if old.ServerID == id.ServerID {
			return nil
		}
		if !id.Renews(old) {
			return fmt.Errorf("%s is already enrolled as %s in cluster %s", dir, old.ServerID, old.ClusterID)
		}
	} else if !errors.Is(err, ErrNotEnrolled) {
		return err
	}
	if err := fsutil.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	if err := fsutil.WriteDurably(filepath.Join(dir, identityFile), checkedjson.Seal(append(b, '\n')), 0o600); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	return nil
}

// minPromise is the shortest promise with which a busy machine can keep a lease.
const minPromise = 50 * time.Millisecond

// Validate checks that the identity is complete and consistent.
func (id Identity) Validate() error {
	if id.ClusterID == "" || id.Name == "" || id.ServerID == "" {
		return errors.New("identity: cluster ID, name or server ID is missing")
	}
	if id.Promise < minPromise {
		return fmt.Errorf("identity: promise %v is below %v", id.Promise, minPromise)
	}
	data, self, founder := 0, false, false
	for i, p := range id.Peers {
		if slices.ContainsFunc(id.Peers[:i], func(other Peer) bool { return other.Name == p.Name }) {
			return fmt.Errorf("identity: two voters are named %q", p.Name)
		}
		if p.Role == record.Data {
			data++
		}
		self = self || p.Name == id.Name && p.ServerID == id.ServerID && p.Role == id.Role
		founder = founder || p.Name == id.Founder && p.Role == record.Data
		if p.Raft == "" {
			return fmt.Errorf("identity: no Raft address for %q", p.Name)
		}
	}
	if len(id.Peers) != 3 || data != 2 {
		return fmt.Errorf("identity: %d voters of which %d hold data; a cluster is two data nodes and a witness",
			len(id.Peers), data)
	}
	if !founder {
		return fmt.Errorf("identity: the founder %q is not a data node of the cluster", id.Founder)
	}
	if !self {
		return fmt.Errorf("identity: %q is not among the voters", id.ServerID)
	}
	return nil
}

// Voters are the peers that could vote at the time of enrollment.
func (id Identity) Voters() []Peer {
	return slices.DeleteFunc(slices.Clone(id.Peers), func(p Peer) bool { return p.Lost })
}

// IsOriginal reports whether this is one of the voters that the cluster was created with.
func (id Identity) IsOriginal() bool { return id.Incarnation == 0 }

// Lineage is that of the record under which the voter was enrolled.
func (id Identity) Lineage() Lineage {
	return Lineage{Generation: id.Generation, GenerationID: id.GenerationID, Incarnation: id.Incarnation}
}

// Self is this voter's own entry among the peers.
func (id Identity) Self() Peer {
	p, _ := id.PeerByName(id.Name)
	return p
}

// PeerByName returns the peer with the name.
func (id Identity) PeerByName(name string) (Peer, bool) {
	for _, p := range id.Peers {
		if p.Name == name {
			return p, true
		}
	}
	return Peer{}, false
}

// Members are the peers in the form that the cluster record has them.
func (id Identity) Members() []record.Member {
	var ms []record.Member
	for _, p := range id.Peers {
		ms = append(ms, p.Member)
	}
	return ms
}
