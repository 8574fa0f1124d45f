package enroll

import (
	"errors"
	"fmt"

	"kineshim/internal/config"
	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// CheckIdentity returns an error if the configuration doesn't fit the node's identity.
func CheckIdentity(cfg config.Node, id member.Identity) error {
	var errs []error
	if id.Name != cfg.Name {
		errs = append(errs, fmt.Errorf("%s is enrolled as %q, but the configuration has node: %s",
			cfg.DataDir, id.Name, cfg.Name))
	}
	for _, p := range id.Peers {
		if _, ok := cfg.Members[p.Name]; !ok {
			errs = append(errs, fmt.Errorf("the cluster has a member %q, but the configuration has no members.%s",
				p.Name, p.Name))
		}
	}
	if id.Promise != cfg.Timing.HeartbeatTimeout {
		errs = append(errs, fmt.Errorf("timing.heartbeat_timeout is %v, but the cluster was created with %v, which "+
			"all members share", cfg.Timing.HeartbeatTimeout, id.Promise))
	}
	return errors.Join(errs...)
}

// CompleteMembers adds the members' addresses from the enrolment to the configuration, if the node
// is enrolled.
func CompleteMembers(cfg *config.Node) (enrolled bool, err error) {
	id, err := member.LoadIdentity(cfg.DataDir)
	if errors.Is(err, member.ErrNotEnrolled) {
		return false, nil
	}
	if err != nil {
		return false, incarnation.Damaged(err, record.Member{Name: cfg.Name, Role: record.Data})
	}
	return true, join.CompleteMembers(cfg, id)
}
