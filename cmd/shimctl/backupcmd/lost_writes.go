package backupcmd

import (
	"context"
	"fmt"
	"time"

	"kineshim/backup/backupflags"
	"kineshim/backup/catalog"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
)

const (
	// backupLookupTimeout keeps a destination that is down from delaying an emergency.
	backupLookupTimeout = 10 * time.Second
	// backupDateSlack is how much later than its commit a change may be dated.
	backupDateSlack = 2 * time.Second
)

// restoreSteps takes a history. The order matters, because a restore also reverts where volumes
// are, and which Nodes exist.
const restoreSteps = `
    sudo systemctl stop k3s      # on the other server too, if it is back
    sudo shimctl backup restore --history %s
    sudo systemctl start k3s

  Do that first, before you restore volumes or replace a server: it discards what Kubernetes has
  written in the meantime.
`

// RenderBackedUpWrites says whether the backup has the writes that a node lacks, whose own newest
// write is from that time, or 0 if it is unknown. The reminder is for when the node is serving, and
// is "" if there is nothing to bring back. Both are "" without a backup.
func RenderBackedUpWrites(ctx context.Context, a *command.App, n *client.Node,
	newestUnixMilli int64) (preview, reminder string) {
	if n.Status.GetBackup() == nil {
		return "", ""
	}
	last, err := lastBackedUp(ctx, a, n)
	if err != nil {
		preview = fmt.Sprintf("  Backup: UNKNOWN, because it can't be read: %v\n  If it has writes that this server "+
			"lacks, it keeps them: see shimctl backup list afterwards.\n\n", err)
		return preview, "\nThe backup may have writes that this server lacks. Before you restore volumes or replace a " +
			"server,\nsee shimctl backup list, and docs/recover/emergency.md.\n"
	}

	until := fmt.Sprintf("  Backup: it has the writes until %s", catalog.Format(last.Time))
	later := last.Time.Sub(time.UnixMilli(newestUnixMilli))
	switch {
	case newestUnixMilli == 0:
		until += ", and this server may lack some of them."
	case later > backupDateSlack:
		until += fmt.Sprintf(", %s AFTER this server's newest one.", render.Millis(later.Milliseconds()))
	default:
		return until + ". By their dates, this server has all of them.\n\n", ""
	}

	steps := fmt.Sprintf(restoreSteps, last.History)
	preview = until + "\n  They don't expire. To bring them back afterwards, run on this server:\n" + steps + "\n"
	reminder = "\n" + until + "\n  To bring them back, run on this server:\n" + steps
	return preview, reminder
}

// lastBackedUp returns the cluster's newest object with keys.
func lastBackedUp(ctx context.Context, a *command.App, n *client.Node) (catalog.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, backupLookupTimeout)
	defer cancel()
	var d backupflags.Destination
	cfg, err := clusterBackup(ctx, a, &openedBackup{node: n}, &d)
	if err != nil {
		return catalog.Entry{}, err
	}
	b, err := d.Open(ctx, cfg.Backup, nil) // names need no key
	if err != nil {
		return catalog.Entry{}, err
	}
	defer b.Store.Close()
	all, err := b.List(ctx)
	if err != nil {
		return catalog.Entry{}, err
	}
	bases, err := all.Bases(catalog.Moment{History: n.Status.GetClusterId(), Now: time.Now()})
	if err != nil {
		return catalog.Entry{}, err
	}
	return all.In(bases[0].History).Chain().Last(), nil
}
