package machine

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"kineshim/volumes"
	"kineshim/workloads/kubeconfig"
)

// backupKillAfter is how long an interrupted backup may take to thaw its pods, and to stop restic.
const backupKillAfter = 12 * time.Second

// backUpOptedIn implements restarts.RebootBackup. It runs beside the steps, so it has its own connection.
func (s *Server) backUpOptedIn(ctx context.Context) bool {
	claims, err := s.optedInClaims(ctx)
	if err == nil && len(claims) > 0 {
		fmt.Fprintln(s.Log, "rolling restart: backing up before the reboot:", volumes.Refs(claims))
		err = runBackup(ctx, claims)
	}

	if err != nil {
		fmt.Fprintln(s.Log, "rolling restart: the backup has failed, so the applications won't be "+
			"recovered automatically if this server doesn't return:", err)
	}
	return err == nil && len(claims) > 0
}

// optedInClaims returns none if volumes aren't backed up.
func (s *Server) optedInClaims(ctx context.Context) (claims []volumes.Volume, _ error) {
	d, err := s.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer d.Close()

	if on, err := volumes.Enabled(ctx, d.KV()); !on || err != nil {
		return nil, err
	}

	admin, err := kubeconfig.K3sClient(s.Root)
	if err != nil {
		return nil, err
	}
	host, err := volumes.LoadHost(s.Root)
	if err != nil {
		return nil, err
	}

	all, err := volumes.List(ctx, admin)
	if err != nil {
		return nil, err
	}
	err = volumes.Inherit(ctx, admin, all)
	for _, v := range all {
		if v.Server == host.Server && v.Uncovered == "" && v.PlannedLoss() > 0 {
			claims = append(claims, v)
		}
	}
	return claims, err
}

// runBackup uses another process, so that the job outlives a backup that crashes or hangs.
func runBackup(ctx context.Context, claims []volumes.Volume) error {
	shimctl, err := os.Executable()
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, shimctl, "volumes", "backup")
	for _, v := range claims {
		cmd.Args = append(cmd.Args, v.Ref())
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = backupKillAfter

	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("shimctl volumes backup: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}
