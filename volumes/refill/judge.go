// Package refill gives the claims of shimctl backup undelete their files, on this server. It restores only
// into a volume that is empty and that no pod uses.
package refill

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/backup/catalog"
	"kineshim/backup/undelete"
	"kineshim/internal/bytesize"
	"kineshim/internal/process/service"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/volumes/restore"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// Files implements undelete.Files.
type Files struct {
	Host volumes.Host
	Kube *kube.Client
	KV   etcdserverpb.KVClient
	// Open returns a Restorer with all backups. It is only called if a claim needs them, but then often.
	Open func(context.Context) (restore.Restorer, error)
	// Run carries out a restore.
	Run func(context.Context, restore.Restorer, *restore.Plan) error
	// At limits the time of the backups. If it is zero, a claim gets its last one, which loses the least.
	At time.Time
	// Flags name the destination in printed commands, each after a space. They are "" for the cluster's.
	Flags string
}

func identify(c *core.PersistentVolumeClaim) volumes.Claim {
	return volumes.Claim{Namespace: c.Namespace, Name: c.Name, UID: string(c.UID)}
}

func obstacle(format string, args ...any) (undelete.Verdict, error) {
	return undelete.Verdict{Obstacle: fmt.Sprintf(format, args...)}, nil
}

// Judge implements undelete.Files.
func (f Files) Judge(ctx context.Context, c undelete.Claim) (undelete.Verdict, error) {
	if c.Deleted.Spec.VolumeName == "" {
		return undelete.Verdict{Source: "empty, because it had no volume"}, nil
	}
	if v, retained, err := f.judgeRetained(ctx, c); retained || err != nil {
		return v, err
	}

	known, err := volumes.LoadCatalog(ctx, f.KV)
	if err != nil {
		return undelete.Verdict{}, err
	}
	b, err := f.backupOf(ctx, c.Deleted, known)
	if err != nil {
		return undelete.Verdict{}, err
	}

	if c.Live != nil {
		return f.judgeLive(ctx, c, b, known)
	}
	if b.ID == "" {
		return f.withoutBackup(c.Deleted, known)
	}
	return f.judgeUnused(ctx, b)
}

// judgeRetained prefers a volume that has outlived its claim, because it has all of the files.
func (f Files) judgeRetained(ctx context.Context, c undelete.Claim) (v undelete.Verdict, retained bool, _ error) {
	name := c.Deleted.Spec.VolumeName
	pv, err := kube.Get[core.PersistentVolume](ctx, f.Kube, volumes.PersistentVolumes, name)
	if apierrors.IsNotFound(err) {
		return v, false, nil
	} else if err != nil {
		return v, false, err
	}

	holder := cmp.Or(pv.Spec.ClaimRef, &core.ObjectReference{Namespace: c.Deleted.Namespace, Name: c.Deleted.Name})
	kept := pv.Spec.PersistentVolumeReclaimPolicy == core.PersistentVolumeReclaimRetain && pv.DeletionTimestamp == nil
	if !kept || holder.Namespace != c.Deleted.Namespace || holder.Name != c.Deleted.Name {
		return v, false, nil
	}

	v = undelete.Verdict{Volume: name, Source: "with the present files of its retained volume " + name}
	switch {
	case c.Live != nil && c.Live.Spec.VolumeName != name:
		v.Obstacle = fmt.Sprintf("it exists again, but the earlier claim's files are in the retained volume %s. "+
			"To use those, delete the new claim, and with it any files that it has", name)
	case holder.UID != "" && (c.Live == nil || holder.UID != c.Live.UID):
		v.Obstacle = fmt.Sprintf("its files are still in the retained volume %s. To let the claim use it: "+
			`sudo k3s kubectl patch pv %[1]s -p '{"spec":{"claimRef":{"uid":null}}}'`, name)
	}
	return v, true, nil
}

// backupOf returns the zero Backup if the claim has none. That of another claim with its name doesn't count.
func (f Files) backupOf(ctx context.Context, deleted *core.PersistentVolumeClaim,
	known volumes.Catalog) (last volumes.Backup, _ error) {
	enabled, err := volumes.Enabled(ctx, f.KV)
	if err != nil {
		return last, err
	}
	if !enabled && known[string(deleted.UID)].Last == nil && f.Flags == "" { // restic may not be installed
		return last, nil
	}

	r, err := f.Open(ctx)
	if err != nil {
		return last, err
	}
	for _, b := range r.Backups {
		inTime := f.At.IsZero() || !b.Time.After(f.At)
		if b.Claim == identify(deleted) && inTime && volumes.Compare(b, last) > 0 {
			last = b
		}
	}
	return last, nil
}

func (f Files) withoutBackup(deleted *core.PersistentVolumeClaim, known volumes.Catalog) (undelete.Verdict, error) {
	e := known[string(deleted.UID)]
	switch {
	case rules.ExcludedFromBackups(deleted.ObjectMeta):
		return obstacle("it has no backup, because %s excluded it", volumes.BackupAnnotation)
	case e.Last == nil && !e.UnusedAt.IsZero():
		return obstacle("it has no backup: it was empty at %s, but may have got files since", catalog.Format(e.UnusedAt))
	case !f.At.IsZero():
		return obstacle("it has no backup up to that time. To list others: sudo shimctl volumes backups %s%s",
			identify(deleted).Ref(), f.Flags)
	}
	return obstacle("it has no backup")
}

// judgeLive is for a claim that has taken the deleted one's place. b may be zero.
func (f Files) judgeLive(ctx context.Context, c undelete.Claim, b volumes.Backup,
	known volumes.Catalog) (undelete.Verdict, error) {
	live := identify(c.Live)
	journals, err := volumes.LoadJournals(ctx, f.KV)
	if err != nil {
		return undelete.Verdict{}, err
	}
	j, interrupted := journals[live.UID]

	e := known[live.UID]
	restored := e.Origin.Operation == volumes.Restore && b.ID != "" && e.Origin.BackupTime.Equal(b.Time)
	// After any restore or release of our claim, or a move with files, its files are the operator's choice.
	settled := c.Ours && e.Origin.Operation != "" && (e.Origin.Operation != volumes.Move || e.Last != nil)
	resumable := c.Ours && j.Operation == volumes.Restore && j.Backup == b.ID && j.Target.Server == f.Host.Server

	switch {
	case interrupted && !resumable:
		return obstacle("a restore or move of it is unfinished on %s. Repeat that command there", j.Target.Server)
	case !interrupted && (restored || settled):
		return undelete.Verdict{}, nil
	case b.ID == "" && c.Ours:
		return f.withoutBackup(c.Deleted, known)
	case b.ID == "":
		return obstacle("it exists again, and the earlier claim has no backup")
	case !c.Ours && c.Live.Spec.VolumeName == "":
		return obstacle("it exists again, without a volume. Delete it: sudo k3s kubectl -n %s delete pvc %s",
			live.Namespace, live.Name)
	case !c.Ours:
		return obstacle("it exists again. %s", f.replaceHint(b))
	}
	return f.judgeOurs(ctx, c.Live, b, j)
}

// judgeOurs is for a claim that an earlier run has created, and hasn't finished.
func (f Files) judgeOurs(ctx context.Context, live *core.PersistentVolumeClaim, b volumes.Backup,
	j volumes.Journal) (undelete.Verdict, error) {
	server, path := f.Host.Server, ""
	if j.PV != nil { // the restore may have deleted it
		_, path = volumes.Locate(j.PV, nil)
	} else {
		v, err := f.volume(ctx, identify(live))
		if err != nil {
			return undelete.Verdict{}, err
		}
		if v.PV != nil && v.Path == "" {
			return obstacle("its volume isn't a directory on one server. To extract its files: %s --to DIRECTORY",
				f.restoreCommand(b))
		}
		server, path = cmp.Or(v.Server, live.Annotations[undelete.SelectedNodeAnnotation]), v.Path
	}

	if server == "" {
		return obstacle("it was created without its files. Delete it: sudo k3s kubectl -n %s delete pvc %s",
			live.Namespace, live.Name)
	}
	if server != f.Host.Server {
		return obstacle("its volume is on %s. Continue on that server", server)
	}
	if path == "" {
		return f.judgeUnused(ctx, b)
	}

	here, err := guard.Inspect(f.Host, path)
	switch {
	case err != nil:
		return undelete.Verdict{}, err
	case here.Directory != "" && here.Is(j.Target): // the restore leaves those files as they are
		return f.toRestore(b), nil
	case here.Directory != "" && !here.Empty:
		return obstacle("files have been written to it since. %s", f.replaceHint(b))
	}
	return f.judgeUnused(ctx, b)
}

func (f Files) volume(ctx context.Context, c volumes.Claim) (volumes.Volume, error) {
	all, err := volumes.List(ctx, f.Kube)
	if err != nil {
		return volumes.Volume{}, err
	}
	v, err := volumes.Find(all, c.Ref())
	if err != nil || v.UID != c.UID {
		return v, fmt.Errorf("%s has been deleted meanwhile", c.Ref())
	}
	return v, nil
}

// judgeUnused requires that no pod waits for the claim: it would start as soon as the empty volume is bound.
func (f Files) judgeUnused(ctx context.Context, b volumes.Backup) (undelete.Verdict, error) {
	pods, err := b.Pods(ctx, f.Kube)
	if err != nil {
		return undelete.Verdict{}, err
	}
	if pods = slices.DeleteFunc(pods, volumes.Finished); len(pods) > 0 {
		return obstacle("pod %s would start before the files are back. Stop it now, and start it again at the end: "+
			"sudo k3s kubectl -n %s %s", pods[0].Name, b.Namespace, stopCommand(pods[0]))
	}
	return f.toRestore(b), nil
}

func stopCommand(pod core.Pod) string {
	owner := metav1.GetControllerOf(&pod)
	hash := pod.Labels[apps.DefaultDeploymentUniqueLabelKey]
	switch {
	case owner == nil:
		return "delete pod/" + pod.Name
	case owner.Kind == "ReplicaSet" && hash != "":
		return "scale --replicas=0 " + service.ShellQuote("deployment/"+strings.TrimSuffix(owner.Name, "-"+hash))
	case owner.Kind == "ReplicaSet" || owner.Kind == "StatefulSet":
		return "scale --replicas=0 " + service.ShellQuote(strings.ToLower(owner.Kind)+"/"+owner.Name)
	}
	return "delete " + service.ShellQuote(strings.ToLower(owner.Kind)+"/"+owner.Name)
}

func (f Files) toRestore(b volumes.Backup) undelete.Verdict {
	source := fmt.Sprintf("with the files of %s (%s), on %s", catalog.Format(b.Time), bytesize.Format(b.Bytes),
		f.Host.Server)
	if b.Server != f.Host.Server {
		source += " instead of " + b.Server
	}
	return undelete.Verdict{Node: f.Host.Server, Source: source}
}

func (f Files) replaceHint(b volumes.Backup) string {
	return "To replace its files with the earlier claim's: " + f.restoreCommand(b)
}

func (f Files) restoreCommand(b volumes.Backup) string {
	return "sudo shimctl volumes restore " + b.Ref() + f.restoreFlags(b)
}

func (f Files) restoreFlags(b volumes.Backup) string {
	return " --at=" + service.ShellQuote(catalog.Format(b.Time)) + f.Flags
}
