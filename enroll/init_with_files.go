package enroll

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kineshim/enroll/passwords"
	"kineshim/enroll/setup"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/pki"
	"kineshim/internal/process/service"
	"kineshim/internal/record"
	"kineshim/k3s/k3ssetup"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// InitWithFiles creates a cluster whose members are in the configuration. It writes an enrolment
// file for each of the other two.
func (o Options) InitWithFiles(ctx context.Context, stdout io.Writer) (err error) {
	o.Warn = withoutRepeats(o.Warn)
	s, err := o.existingSetup()
	defer func() { err = service.ExplainAccess(err, s.cfg.DataDir) }()
	if err != nil {
		return err
	}
	if err := s.cfg.CompleteMembers(nil); err != nil {
		return err
	}
	if err := o.validate(ctx, s); err != nil {
		return err
	}
	k3s, err := o.newK3sSettings(s.cfg)
	if err != nil {
		return err
	}
	o.warnOfSetup(ctx, s.cfg)
	if o.Check {
		return setup.PrintValid(stdout)
	}
	if err := s.saveAmended(stdout); err != nil {
		return err
	}
	return o.createCluster(ctx, s.cfg, k3s, stdout)
}

// createCluster creates the identities and secrets: this node's in its data directory, and the
// others' in o.Enrolments. k3s may be nil.
func (o Options) createCluster(ctx context.Context, cfg config.Node, k3s *k3ssetup.Settings, stdout io.Writer) error {
	dir := o.Enrolments
	if err := checkNotMember(cfg.DataDir); err != nil {
		return err
	}
	if err := pki.CheckClock(time.Now()); err != nil {
		return err
	}
	secrets, err := passwords.Generate()
	if err != nil {
		return err
	}
	settings, err := config.SharedSettings(o.Config)
	if err != nil {
		return err
	}
	if err := fsutil.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	ids := member.Found(cfg.Name, cfg.Timing.HeartbeatTimeout, votersOf(cfg))
	authority, err := pki.NewAuthority(ids[0].ClusterID, time.Now())
	if err != nil {
		return err
	}
	var own member.Enrolment
	for _, id := range ids {
		e, err := id.Enrolment(authority, cfg.CertificateLifetime)
		if err != nil {
			return err
		}
		if id.Name == cfg.Name {
			own = e
			continue
		}
		if id.Role == record.Data {
			e.Secrets, e.Settings = secrets, settings
			if k3s != nil {
				e.K3s = k3s.Encode()
			}
		}
		if err := writeEnrolment(filepath.Join(dir, id.Name+".json"), e); err != nil {
			return err
		}
	}
	if err := passwords.SaveEncoded(cfg.DataDir, secrets); err != nil {
		return err
	}
	if err := saveNewK3sSettings(cfg.DataDir, k3s); err != nil {
		return err
	}
	if err := own.Save(cfg.DataDir); err != nil { // last, because it makes the node enrolled
		return err
	}
	if err := o.prepareK3s(cfg); err != nil {
		return err
	}
	if err := service.ChownToOwner(cfg.DataDir); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "created cluster %s; this node is %s.\n"+
		"Copy these files to the other machines over a secure connection, and delete them afterwards:\n",
		own.Identity.ClusterID, own.Identity.ServerID)
	fmt.Fprintf(stdout, "  %s\tkineshim join --config FILE %s.json\n",
		filepath.Join(dir, cfg.Other()+".json"), cfg.Other())
	fmt.Fprintf(stdout, "  %s\traftwitness join --config FILE %s.json\n",
		filepath.Join(dir, cfg.WitnessName()+".json"), cfg.WitnessName())
	o.printFirewall(ctx, cfg, stdout)
	o.finishK3s(ctx, cfg, stdout)
	return nil
}

// votersOf returns the members in the configuration, sorted by name.
func votersOf(cfg config.Node) []member.Peer {
	var voters []member.Peer
	for name, m := range cfg.Members {
		role := record.Data
		if m.Witness() {
			role = record.Witness
		}
		voters = append(voters, member.Peer{Name: name, Role: role,
			Raft: m.Raft, Peer: m.Peer, Postgres: m.Postgres})
	}
	slices.SortFunc(voters, func(a, b member.Peer) int { return strings.Compare(a.Name, b.Name) })
	return voters
}

func writeEnrolment(path string, e member.Enrolment) error {
	b, err := json.MarshalIndent(e, "", "  ")
	if err != nil {
		return err
	}
	return fsutil.WriteDurably(path, append(b, '\n'), 0o600)
}

// applyEnrolment stores the identity and the secrets from the enrolment file at path, which must be
// for this node.
func (o Options) applyEnrolment(cfg config.Node, path string, e member.Enrolment, stdout io.Writer) error {
	id := e.Identity
	switch {
	case id.Name != cfg.Name:
		return fmt.Errorf("%s is for %q, this node is %q", path, id.Name, cfg.Name)
	case id.Role != record.Data || len(e.Secrets) == 0:
		return fmt.Errorf("%s is not for a data node", path)
	}
	old, err := member.LoadIdentity(cfg.DataDir)
	if err != nil && !errors.Is(err, member.ErrNotEnrolled) {
		return fmt.Errorf("%w\nnothing was changed. If the file is damaged beyond repair, move it aside and run "+
			"this again: the data are kept, and used if they fit", err)
	}
	renewed := err == nil && id.Renews(old)
	if err == nil && old.ServerID != id.ServerID && !renewed {
		return fmt.Errorf("%s belongs to cluster %s already, as %s; nothing was changed",
			cfg.DataDir, old.ClusterID, old.ServerID)
	}
	if err := o.saveEnrolment(cfg.DataDir, e); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "joined cluster %s as %s\n", id.ClusterID, id.ServerID)
	if renewed {
		fmt.Fprintf(stdout, "%s is no longer valid. The data are kept, and used if they fit. Start or restart kineshim.\n",
			old.ServerID)
	}
	return nil
}

// saveEnrolment writes everything that makes this machine a data node. It can be repeated after an
// interruption. A node that is enrolled already keeps its passwords, because the cluster may have
// changed them since.
func (o Options) saveEnrolment(dataDir string, e member.Enrolment) error {
	if id, err := member.LoadIdentity(dataDir); err == nil && id.ServerID == e.Identity.ServerID {
		if _, err := passwords.Load(dataDir); err == nil {
			return nil
		}
	}
	if err := join.PruneMoves(dataDir, e.Identity); err != nil {
		return err
	}
	if err := passwords.SaveEncoded(dataDir, e.Secrets); err != nil {
		return err
	}
	if err := o.saveK3sSettings(dataDir, e); err != nil {
		return err
	}
	return e.Save(dataDir)
}
