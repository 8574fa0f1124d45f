package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kineshim/enroll/witnessenroll"
	"kineshim/internal/config"
)

// configEnv replaces the default of --config. The image sets it, so that commands which are run in
// the container find the configuration in the volume.
const configEnv = "RAFTWITNESS_CONFIG"

func (o *options) runCommand() *cobra.Command {
	cmd := o.configuredCommand("run", "join a cluster if necessary, and run the witness: for containers", o.runContainer)
	cmd.Long = `run is the command of the container image. At its first start, it joins a cluster and writes the
configuration. Then it runs the witness. Later starts need neither the token nor the server that
issued it. The token of another cluster adds that cluster.

Environment:
  ` + witnessenroll.TokenEnv + `       the witness's join token
  ` + witnessenroll.AdvertiseEnv + `   ADDRESS[:PORT] at which the servers reach port 2384; required for joining
  ` + witnessenroll.NameEnv + `        the witness's name, for a new configuration (default "witness")
  ` + configEnv + `   the default of --config, for all commands`
	cmd.Example = "  " + witnessenroll.TokenEnv + "=TOKEN " + witnessenroll.AdvertiseEnv + "=192.168.1.12 raftwitness run"
	cmd.Flags().StringVar(&o.DataDir, "data-dir", config.DefaultWitnessDir, "the witness's data `directory`")
	return cmd
}

// runContainer joins if necessary, and serves until the command's context is canceled.
func (o *options) runContainer(cmd *cobra.Command) error {
	c, err := o.OpenContainer()
	if err != nil {
		return err
	}
	ctx := cmd.Context()
	if c.Joined {
		if joined, err := o.serveWhileJoining(cmd, c); err != nil || !joined || ctx.Err() != nil {
			return witnessenroll.ExplainVolume(err, o.DataDir)
		}
	} else if _, err := c.Join(ctx, cmd.OutOrStdout()); ctx.Err() != nil {
		fmt.Fprintln(cmd.OutOrStdout(), "Stopped while joining. The next start resumes.")
		return nil
	} else if err != nil {
		return err
	}
	return witnessenroll.ExplainVolume(o.serve(cmd), o.DataDir)
}

// serveWhileJoining votes in the existing clusters, so that a bad token or an unreachable server
// can't cost them their witness. It returns early if a cluster was added, which needs a restart.
func (o *options) serveWhileJoining(cmd *cobra.Command, c *witnessenroll.Container) (joined bool, err error) {
	ctx, cancel := context.WithCancel(cmd.Context())
	result := make(chan bool)
	go func() {
		joined, err := c.Join(ctx, cmd.OutOrStdout())
		if joined {
			cancel()
		} else if err != nil && ctx.Err() == nil {
			o.Warn(fmt.Sprintf("join failed; still voting in the existing clusters: %v", err))
		}
		result <- joined
	}()
	err = o.serveUntil(ctx, cmd)
	cancel()
	return <-result, err
}
