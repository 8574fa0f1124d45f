package sites

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"kineshim/internal/record"
	"kineshim/raftwitness"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
)

// Membership is a cluster that this witness has joined.
type Membership struct {
	Cluster, Dir string
	Identity     member.Identity
	// Err is why the identity can't be used.
	Err error
}

// Memberships reads which clusters were joined. Each has a directory with its ID as the name.
func Memberships(dataDir string, log *slog.Logger) ([]Membership, error) {
	entries, err := os.ReadDir(dataDir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	var all []Membership
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), LeavingSuffix) {
			continue
		}
		m := Membership{Cluster: e.Name(), Dir: filepath.Join(dataDir, e.Name())}
		m.Identity, m.Err = member.LoadIdentity(m.Dir)
		switch {
		case errors.Is(m.Err, member.ErrNotEnrolled) && !member.HasRaftLog(m.Dir):
			continue
		case !member.IsClusterID(e.Name()): // lost+found, or a copy, which would become a second voter
			if m.Err == nil {
				log.Warn("ignoring a directory with an identity, because its name is not the cluster ID",
					"dir", m.Dir, "cluster", m.Identity.ClusterID)
			}
			continue
		case m.Err != nil:
			m.Err = damaged(m.Err)
		case m.Identity.ClusterID != e.Name():
			m.Err = fmt.Errorf("%s holds the identity for another cluster, %s", m.Dir, m.Identity.ClusterID)
		case m.Identity.Role != record.Witness:
			m.Err = fmt.Errorf("%s holds the identity of the data node %s: "+
				"run shimctl node replace %s there, and remove this directory", m.Dir, m.Identity.ServerID, m.Identity.Name)
		}
		all = append(all, m)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s: this witness has joined no cluster yet: raftwitness join --config FILE ENROLMENT",
			dataDir)
	}
	return all, nil
}

// damaged adds the remedy to an error about a membership's identity or certificates.
func damaged(err error) error { return incarnation.Damaged(err, record.Member{Role: record.Witness}) }

// Open starts the voter of the membership, whose identity it adds to cfg.
func (m Membership) Open(cfg raftwitness.Config) (*raftwitness.Node, error) {
	if m.Err != nil {
		return nil, m.Err
	}
	credentials, err := m.Identity.LoadCredentials(m.Dir)
	if err != nil {
		return nil, damaged(err)
	}
	cfg.Dir, cfg.Identity, cfg.Credentials = m.Identity.LogDir(m.Dir, m.Dir), m.Identity, credentials
	return raftwitness.Open(cfg)
}
