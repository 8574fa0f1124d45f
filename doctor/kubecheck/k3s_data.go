package kubecheck

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3smove"
)

// CheckK3sData finds what will keep the k3s below Root from starting with the data in kineshim.
func (s Server) CheckK3sData(ctx context.Context) health.Report {
	f := finding.Group{Check: DatastoreCheck}
	k, err := k3sconfig.Inspect(s.Root)
	unfinished := ""
	if err == nil {
		unfinished, err = k3smove.Unfinished(k)
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		f.Unsure("sudo shimctl doctor", "can't compare k3s's files with the datastore: %v", err)
	case err != nil:
		f.Fail(healthcode.K3sCannotStart, "fix that file", "can't read k3s's files: %v", err)
	case unfinished != "":
		f.Fail(healthcode.K3sNotMigrated, "if it isn't running, run it again: sudo "+unfinished,
			"%s has not finished", unfinished)
	case k.Agent: // see CheckK3sSettings
	case !k3smove.UsesNode(k, s.Config):
		if k.HasData && !strings.HasPrefix(k.Endpoint, "http") { // an etcd endpoint may be kineshim's, by another name
			f.Warn(healthcode.K3sNotMigrated, "to move its data here: sudo shimctl k3s migrate",
				"k3s on this machine doesn't use kineshim")
		}
	default:
		checkSnapshots(&f, k)
		if s.Serving && s.KeysOf != nil { // another check reports an unavailable datastore
			s.checkBootstrap(ctx, &f, k)
		}
	}
	return f.All
}

// checkSnapshots finds those of embedded etcd. CheckK3sMistakes finds its options.
func checkSnapshots(f *finding.Group, k k3sconfig.Server) {
	dir := filepath.Join(k.ServerDir, "db/snapshots")
	old, _ := os.ReadDir(dir) // it only exists after embedded etcd
	if len(old) > 0 {
		f.Warn(healthcode.K3sNotMigrated, "use shimctl backup setup instead (docs/set-up/backup.md)\nthen remove "+dir,
			"%s", k3smove.SnapshotsStop)
	}
}

func (s Server) checkBootstrap(ctx context.Context, f *finding.Group, k k3sconfig.Server) {
	const repair = "sudo shimctl k3s repair"
	var d *k3sdata.Diagnosis
	kv, done, err := s.KeysOf(ctx, s.Config.ControlSocket)
	if err == nil {
		defer done()
		d, err = k3sdata.Diagnose(ctx, kv, k)
		defer checkOptions(ctx, f, k, kv)
	}
	switch {
	case errors.Is(err, k3sdata.ErrWrongToken):
		f.Fail(healthcode.K3sCannotStart,
			"find the server token that k3s had when the data was written, and save it in a file\n"+
				repair+" --token-file FILE", "%v, so k3s can't start", err)
		return
	case err != nil:
		f.Unsure("run this again", "can't compare k3s's files with the datastore: %v", err)
		return
	}

	problems := strings.Join(d.Problems(), "\n")
	switch {
	case d.UnsharedKey:
		f.Fail(healthcode.SecretsKeyUnshared, repair, "%s", problems)
	case d.BlocksStart() || d.StaleAddress:
		f.Fail(healthcode.K3sCannotStart, repair, "%s", problems)
	case d.NeedsRestart():
		f.Fail(healthcode.K3sFilesDiffer, repair, "%s", problems)
	case problems != "":
		f.Warn(healthcode.K3sFilesDiffer, repair, "%s", problems)
	case !d.Unknown:
		f.OK("k3s's tokens and files match the datastore")
	}
	if d.Unknown { // not Unsure, which would block restarts and updates until kineshim is upgraded
		f.Warn(healthcode.CheckIncomplete, "upgrade kineshim", "%s", k3sdata.UnknownFormat)
	}
	if d.NeedsEncryption {
		f.Fail(healthcode.SecretsKeyUnshared, "add secrets-encryption: true to k3s's config.yaml, and restart k3s",
			"%s", k3smove.MissingEncryption)
	}
}

// CheckK3sStart runs the checks that find what would make k3s fail at its next start.
func (s Server) CheckK3sStart(ctx context.Context) health.Report {
	f := finding.Group{Check: DatastoreCheck}
	if !s.Serving {
		f.Unsure("wait", "can't compare k3s's files with the datastore while that is unavailable")
	}
	return slices.Concat(f.All, s.CheckK3sData(ctx), s.CheckK3sSettings(), s.CheckK3sHost())
}
