package kubecheck

import (
	"context"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
)

// CheckK3sMistakes repeats the warnings of init and join, except for those that may be harmless.
// Its findings stay out of the health report, and block no restart.
func (s Server) CheckK3sMistakes(ctx context.Context) health.Report {
	k, err := k3sconfig.Inspect(s.Root)
	hasK3s := k.HasData || k.Endpoint != ""
	if err != nil || !hasK3s { // CheckK3sData reports an error
		return nil
	}

	f := finding.Group{Check: DatastoreCheck}
	mistakes, err := k3ssetup.FindMistakes(ctx, s.Config, k)
	if err != nil {
		f.Unsure("run this again", "can't check k3s's addresses: %v", err)
	}
	for _, m := range mistakes {
		switch {
		case m.Severe:
			f.Fail(healthcode.K3sMisconfigured, m.Remedy, "%s", m.Problem)
		case !m.MayWork:
			f.Warn(healthcode.K3sMisconfigured, m.Remedy, "%s", m.Problem)
		}
	}
	return f.All
}
