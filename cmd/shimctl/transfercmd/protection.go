package transfercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/k3s/k3sdata"
	"kineshim/kineshim/snapshot"
	"kineshim/restarts"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/workloads/identity"
	"kineshim/workloads/images"
)

// switchKeys exist while volume backups, pod moves, image pulls and the update window are on.
var switchKeys = []string{volumes.SettingKey, identity.Key, images.SettingKey, restarts.WindowKey}

const (
	podMovesWarning = `Warning: the new data lacks kineshim's service account, so a failed server's pods will not move.
  Afterwards, when k3s is running, run: sudo shimctl workloads enable
`
	unknownSwitchesWarning = `Warning: can't read which features are enabled: %v
  Afterwards, when k3s is running, enable those that you use:
    sudo shimctl backup setup --volumes
    sudo shimctl workloads enable
    sudo shimctl images enable
    sudo shimctl maintenance window DAY HH:MM-HH:MM ZONE
`
	unknownVolumesWarning = `Warning: can't check the volumes: %v
  If one has moved since the new data was saved, start k3s first on the server that has its files.
`
)

// protection is what must survive when all keys are replaced. The zero value keeps nothing.
type protection struct {
	// switches are the keys that the new data lacks. They are uploaded as part of it, so that an
	// interruption can't leave them off, whichever release the primary runs.
	switches map[string][]byte
	volumes  guard.Kept
}

// readProtection compares the live data with the new data. It prints its warnings at once, because
// shimctl may be killed once the upload has begun. Only unreadable new data is an error.
func readProtection(ctx context.Context, a *command.App, kv etcdserverpb.KVClient,
	data snapshotWriter) (protection, error) {
	p := protection{switches: map[string][]byte{}}
	absent, err := absentKeys(ctx, data, switchKeys)
	if err != nil {
		return p, err
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var unread error
	for _, key := range absent {
		value, err := k3sdata.Value(ctx, kv, key)
		switch {
		case err != nil:
			unread = err
		case value == nil:
		case key == identity.Key: // its token is only valid with the replaced data
			fmt.Fprint(a.Stdout, podMovesWarning)
		default:
			p.switches[key] = value
			fmt.Fprintf(a.Stdout, "Keeping the setting %s, which the new data lacks.\n", key)
		}
	}
	if unread != nil {
		fmt.Fprintf(a.Stdout, unknownSwitchesWarning, unread)
	}

	if p.volumes, err = guard.Keep(ctx, kv); err != nil {
		fmt.Fprintf(a.Stdout, unknownVolumesWarning, err)
	}
	return p, nil
}

// absentKeys returns those of the keys that the data lacks. It reads no further than the last one.
func absentKeys(ctx context.Context, data snapshotWriter, keys []string) ([]string, error) {
	reader, stop := pipeSnapshot(ctx, data)
	defer stop()
	in, err := snapshot.NewReader(reader)
	if err != nil {
		return nil, err
	}

	absent, last := slices.Clone(keys), slices.Max(keys)
	for {
		rec, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return absent, nil
		case err != nil:
			return nil, err
		case rec.Row == nil:
		case rec.Row.Key > last:
			return absent, nil
		default:
			absent = slices.DeleteFunc(absent, func(key string) bool { return key == rec.Row.Key })
		}
	}
}

// addTo returns the data with the switches.
func (p protection) addTo(data snapshotWriter) snapshotWriter {
	if len(p.switches) == 0 {
		return data
	}
	return func(ctx context.Context, to io.Writer) error {
		reader, stop := pipeSnapshot(ctx, data)
		defer stop()
		return copyWithKeys(to, reader, p.switches)
	}
}

// copyWithKeys copies a snapshot, and inserts keys that it lacks. They get the snapshot's own
// revision, so that --keep-revision keeps it. The copy only gets its checksum after the original's
// has been verified.
func copyWithKeys(to io.Writer, from io.Reader, values map[string][]byte) error {
	in, err := snapshot.NewReader(from)
	if err != nil {
		return err
	}
	header := in.Header()
	header.Keys += int64(len(values))
	header.Revision = max(header.Revision, 1)
	out, err := snapshot.NewWriter(to, header)
	if err != nil {
		return err
	}

	pending := slices.Sorted(maps.Keys(values))
	for {
		rec, err := in.Next()
		atEnd := errors.Is(err, io.EOF)
		if err != nil && !atEnd {
			return err
		}
		if rec.Lease != nil {
			if err := out.Lease(*rec.Lease); err != nil {
				return err
			}
			continue
		}

		for ; len(pending) > 0 && (atEnd || pending[0] < rec.Row.Key); pending = pending[1:] {
			key := pending[0]
			row := snapshot.Row{Key: key, Value: values[key], Create: header.Revision, Mod: header.Revision, Version: 1}
			if err := out.Row(row); err != nil {
				return err
			}
		}

		if atEnd {
			return out.Close()
		}
		if err := out.Row(*rec.Row); err != nil {
			return err
		}
	}
}

// putBackVolumes records again where the volumes' files are. A failure is a warning: the data is restored.
func (p protection) putBackVolumes(ctx context.Context, a *command.App, kv etcdserverpb.KVClient) {
	if p.volumes.Empty() {
		return
	}

	stop := a.NewProgress("waiting for the primary to load the data").Elapsed()
	reloaded := &target{kv: kv, next: []byte{0}}
	_, err := reloaded.read(ctx)
	stop()

	if err == nil {
		err = p.volumes.PutBack(ctx, kv, a.Stdout)
	}
	if err != nil {
		fmt.Fprintf(a.Stdout, unknownVolumesWarning, err)
	}
}
