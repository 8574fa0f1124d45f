package daemon

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"kineshim/enroll/sites"
	"kineshim/internal/record"
	"kineshim/raftwitness"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
)

// membership is a cluster that this witness has joined.
type membership struct {
	cluster, dir string
	id           member.Identity
	// err is why the identity can't be used.
	err error
}

// memberships reads which clusters were joined. Each has a directory with its ID as the name.
func memberships(dataDir string, log *slog.Logger) ([]membership, error) {
	entries, err := os.ReadDir(dataDir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	var all []membership
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), sites.LeavingSuffix) {
			continue
		}
		m := membership{cluster: e.Name(), dir: filepath.Join(dataDir, e.Name())}
		m.id, m.err = member.LoadIdentity(m.dir)
		switch {
		case errors.Is(m.err, member.ErrNotEnrolled) && !member.HasRaftLog(m.dir):
			continue
		case !member.IsClusterID(e.Name()): // lost+found, or a copy, which would become a second voter
			if m.err == nil {
				log.Warn("ignoring a directory with an identity, because its name is not the cluster ID",
					"dir", m.dir, "cluster", m.id.ClusterID)
			}
			continue
		case m.err != nil:
			m.err = damaged(m.err)
		case m.id.ClusterID != e.Name():
			m.err = fmt.Errorf("%s holds the identity for another cluster, %s", m.dir, m.id.ClusterID)
		case m.id.Role != record.Witness:
			m.err = fmt.Errorf("%s holds the identity of the data node %s: "+
				"run shimctl node replace %s there, and remove this directory", m.dir, m.id.ServerID, m.id.Name)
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

// open starts the voter of the membership, whose identity it adds to cfg.
func (m membership) open(cfg raftwitness.Config) (*raftwitness.Node, error) {
	if m.err != nil {
		return nil, m.err
	}
	credentials, err := m.id.LoadCredentials(m.dir)
	if err != nil {
		return nil, damaged(err)
	}
	cfg.Dir, cfg.Identity, cfg.Credentials = m.id.LogDir(m.dir, m.dir), m.id, credentials
	return raftwitness.Open(cfg)
}
