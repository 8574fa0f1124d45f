package witnessenroll

import (
	"context"
	"errors"
	"fmt"
	"io"

	"kineshim/enroll/sites"
	"kineshim/internal/config/reload"
	"kineshim/internal/process/service"
)

// checkSite refuses a bad --site before anything is changed.
func (o Options) checkSite(s witnessSetup, cluster string) error {
	if o.Site == "" {
		return nil
	}
	if err := sites.CheckName(s.cfg.DataDir, cluster, o.Site); err != nil {
		return fmt.Errorf("--site: %w", err)
	}
	return nil
}

// finish names the site, and hands the files to the service's user. If a service is running for other
// clusters, it adds the voter there. Otherwise votes is false, and the service needs a start or restart.
func (o Options) finish(ctx context.Context, s witnessSetup, cluster string, stdout io.Writer) (votes bool, err error) {
	if o.Site != "" {
		if err := sites.SetName(s.cfg.DataDir, cluster, o.Site); err != nil {
			return false, err
		}
	}
	if err := s.Own(s.cfg.DataDir); err != nil {
		return false, err
	}
	if all, err := sites.List(s.cfg.DataDir); err != nil || len(all) < 2 {
		return false, err
	}

	outcome, err := reload.RequestRescan(ctx, s.cfg.DataDir)
	switch {
	case errors.Is(err, reload.ErrNoService):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("add the cluster to the running witness: %w\nTo retry: raftwitness reload", err)
	case outcome.Failed[cluster] != "":
		return false, fmt.Errorf("the running witness can't vote in this cluster: %s", outcome.Failed[cluster])
	}

	fmt.Fprintln(stdout, "The running witness has added this cluster, without interrupting the others.")
	if packaged.Runs(ctx, s.Path) {
		return true, service.StartUnit(ctx, UnitName) // which enables it
	}
	return true, nil
}
