package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"kineshim/enroll/sites"
	"kineshim/internal/cli"
	"kineshim/internal/config/reload"
	"kineshim/internal/process/service"
)

// selection is the site that a command's first argument names, and all sites of the witness.
type selection struct {
	dataDir string
	site    sites.Site
	all     []sites.Site
}

// siteAction returns the action of a command whose first argument is a site.
func (o *options) siteAction(f func(*cobra.Command, selection) error) func(*cobra.Command, []string) error {
	return cli.Action(func(cmd *cobra.Command) error {
		if o.Check {
			return service.ExplainRoot(o.check(cmd), "raftwitness --check")
		}

		s, err := o.selectSite(cmd.Flags().Arg(0))
		if err == nil {
			err = f(cmd, s)
		}
		return service.ExplainRoot(err, cmd.CommandPath())
	})
}

func (o *options) selectSite(text string) (selection, error) {
	cfg, _, err := o.load()
	if err != nil {
		return selection{}, err
	}
	all, err := sites.List(cfg.DataDir)
	if err != nil {
		return selection{}, err
	}

	site, err := sites.Find(all, text)
	return selection{cfg.DataDir, site, all}, err
}

func (o *options) renameCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rename SITE NAME",
		Short: "set the name under which this witness shows a cluster",
		Long: `rename sets a site's name in this witness's status, page, metrics and alarms. SITE is its current
name, or its cluster ID.`,
		Example: "  raftwitness rename 3f9c2a7d51e0b846 shop-12",
		Args:    cobra.ExactArgs(2),
		RunE:    o.siteAction(rename),
	}
}

func rename(cmd *cobra.Command, s selection) error {
	name := cmd.Flags().Arg(1)
	if err := sites.SetName(s.dataDir, s.site.Cluster, name); err != nil {
		return err
	}

	fmt.Fprintf(cmd.OutOrStdout(), "Cluster %s is now named %s.\n", s.site.Cluster, name)
	return rescanIfRunning(cmd.Context(), s.dataDir)
}

func (o *options) leaveCommand() *cobra.Command {
	var confirmed bool
	cmd := &cobra.Command{
		Use:   "leave SITE",
		Short: "stop voting in one of several clusters, and delete its files",
		Long: `leave stops the voter of one cluster, and deletes its key, Raft log and alarm settings from this
machine. The other clusters aren't interrupted. SITE is a site's name, or its cluster ID.

If the cluster is still in use, give it another witness first, with "shimctl witness replace".`,
		Example: "  raftwitness leave shop-12 --yes",
		Args:    cobra.ExactArgs(1),
		RunE:    o.siteAction(func(cmd *cobra.Command, s selection) error { return leave(cmd, s, confirmed) }),
	}
	cmd.Flags().BoolVar(&confirmed, "yes", false, "confirm that the cluster no longer needs this witness")
	return cmd
}

func leave(cmd *cobra.Command, s selection, confirmed bool) error {
	remains := func(other sites.Site) bool { return other.Cluster != s.site.Cluster && !other.Leaving }
	if !slices.ContainsFunc(s.all, remains) {
		return fmt.Errorf("%s is the only site, and a witness can't run without one. Join the next cluster first, "+
			"or uninstall raftwitness: see docs/operate/remove.md", s.site)
	}
	if !confirmed {
		return fmt.Errorf("nothing was changed. Unless %s has another witness, it would be unavailable whenever "+
			"one of its servers is down.\nTo leave it permanently, repeat this command with --yes", s.site)
	}

	// A service that can't stop the voter must keep its files.
	rescan := func() error { return rescanIfRunning(cmd.Context(), s.dataDir) }
	if err := rescan(); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err := sites.Remove(s.dataDir, s.site, rescan); err != nil {
		return fmt.Errorf("%w\nTo finish, run this command again with the cluster ID, %s", err, s.site.Cluster)
	}

	fmt.Fprintf(cmd.OutOrStdout(), "This witness has left %s.\n", s.site)
	return nil
}

func rescanIfRunning(ctx context.Context, dataDir string) error {
	if _, err := reload.RequestRescan(ctx, dataDir); !errors.Is(err, reload.ErrNoService) {
		return err
	}
	return nil
}
