package volumescmd

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/volumes"
	"kineshim/volumes/backups"
)

// BackUpNow is the part of shimctl backup now that is about volumes. wanted is its --volumes.
func BackUpNow(ctx context.Context, a *command.App, n *client.Node, wanted bool) error {
	s := newSession(a, n)
	on, err := volumes.Enabled(ctx, s.Daemon.KV())
	if !wanted {
		if on || err != nil {
			fmt.Fprintln(a.Stdout, "Skipped the files in volumes. To include this server's, add --volumes.")
		}
		return nil
	}
	if err != nil {
		return err
	}
	if !on {
		return backups.ErrOff
	}

	if err := s.FindK3s(); err != nil {
		return err
	}
	all, err := volumes.List(ctx, s.Kube)
	if err != nil {
		return err
	}

	defer s.UpdateConditions(ctx)
	err = s.backUpAll(ctx, nil)
	s.printOtherServers(all)
	return err
}

// printOtherServers names the volumes that only another server can back up.
func (s *session) printOtherServers(all []volumes.Volume) {
	others := map[string][]volumes.Volume{}
	for _, v := range all {
		if v.Uncovered == "" && v.Server != s.Host.Server {
			others[v.Server] = append(others[v.Server], v)
		}
	}

	for _, server := range slices.Sorted(maps.Keys(others)) {
		fmt.Fprintf(s.Stdout, "Skipped the volumes on %s: %s\n", server, volumes.Refs(others[server]))
		fmt.Fprintf(s.Stdout, "To back them up now, run on %s: sudo shimctl volumes backup\n", server)
	}
}
