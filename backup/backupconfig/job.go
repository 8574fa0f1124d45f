package backupconfig

import (
	"context"

	"kineshim/internal/rootjob"
)

// HostFilesJob copies this machine's files to the daemon, if a backup is configured.
func HostFilesJob() rootjob.Job {
	return rootjob.Job{Step: func(ctx context.Context, d *rootjob.Daemon) (bool, error) {
		if d.Status.GetBackup() == nil {
			return false, nil
		}
		_, err := SubmitHostFiles(ctx, d.Conn)
		return false, err
	}}
}
