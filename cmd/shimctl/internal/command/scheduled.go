package command

import (
	"context"

	"github.com/spf13/cobra"

	"kineshim/internal/rootjob"
)

// AddScheduled adds the flag --scheduled, with which a command runs its timer's job instead of its RunE.
func (a *App) AddScheduled(cmd *cobra.Command, usage string, newJob func() (rootjob.Job, error)) {
	scheduled := cmd.Flags().Bool("scheduled", false, "for the timer: "+usage)
	runNow := cmd.RunE
	runJob := Run(func(ctx context.Context, _ []string) error {
		job, err := newJob()
		if err != nil {
			return err
		}
		return a.RunJobs(ctx, job)
	})

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *scheduled && !a.IsRemote() { // runNow explains that it isn't available remotely
			return runJob(cmd, args)
		}
		return runNow(cmd, args)
	}
}
