package daemon

import (
	"context"
	"errors"

	"kineshim/enroll"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/config/settings"
	"kineshim/raftwitness/member"
)

// Check validates the configuration together with the node's enrolment, if it has one. The error is
// for a configuration that doesn't fit the enrolment.
func Check(ctx context.Context, path string, cfg config.Node) (configcheck.Problems, error) {
	if _, err := enroll.CompleteMembers(&cfg); err != nil {
		return nil, err
	}
	id, err := member.LoadIdentity(cfg.DataDir)
	if err == nil {
		err = enroll.CheckIdentity(cfg, id)
	}
	if err != nil && !errors.Is(err, member.ErrNotEnrolled) {
		return nil, err
	}
	if err := enroll.CheckClientAccess(path, cfg); err != nil {
		return nil, err
	}
	all := enroll.Validate(ctx, cfg)
	if stored, err := settings.Read(cfg.DataDir); err == nil {
		_, unfit := stored.Override(cfg)
		for _, w := range unfit.Warnings() {
			all.Warn("", "%s", w)
		}
	}
	return all, nil
}
