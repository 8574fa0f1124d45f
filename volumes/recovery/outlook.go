package recovery

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"kineshim/internal/bytesize"
	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/volumes"
	"kineshim/volumes/restic"
	"kineshim/workloads/rules"
)

// prospect is a candidate whose Obstacle also counts what is expected to happen after a loss. It is only
// for reports: whether a recovery begins depends on the candidate alone.
type prospect struct {
	candidate
	// lapse is what would stand in the way even with proof that the server is off; "": nothing.
	lapse string
}

// daemonView is what the reports need from the daemon's status.
type daemonView struct {
	report health.Report
	// hasSwitch means that the other server has a power switch without a known problem.
	hasSwitch bool
	// otherVersion is the other server's last known one.
	otherVersion string
}

// askDaemon returns the zero value if the status is unknown, which must not delay a recovery.
func (r *Recoverer) askDaemon(ctx context.Context, f facts) daemonView {
	if r.Status == nil {
		return daemonView{}
	}
	status, err := r.Status(ctx)
	if err != nil {
		return daemonView{}
	}

	report := pb.ReportOf(status.GetConditions())
	isConfigured := slices.Contains(status.GetApplications().GetPowerSwitches(), f.verdict.GetServer())
	other := status.Member(f.verdict.GetServer())
	return daemonView{
		report: report, hasSwitch: isConfigured && !report.Get(healthcode.PowerSwitchTrouble, status.GetNode()).Fails(),
		otherVersion: cmp.Or(other.GetVersion(), other.GetState().GetVersion()),
	}
}

// foresee returns a prospect for each candidate, in the same order.
func (r *Recoverer) foresee(ctx context.Context, f facts, candidates []candidate,
	daemon daemonView) (all []prospect, _ error) {
	// By the time that a recovery may begin, a power switch has had its chance.
	proven := slices.Clone(candidates)
	if !f.silentFor(healthcode.RecoveryAfter) {
		if err := r.assumeProof(ctx, f, proven); err != nil {
			return nil, err
		}
	}

	// After a loss, the recovery is attempted regardless: the kubelet only looks every five minutes.
	if f.verdict.GetSilentMs() == 0 {
		if err := r.addCollection(ctx, f, proven); err != nil {
			return nil, err
		}
		f.addOlderVersion(daemon.otherVersion, proven)
	}

	for i, c := range candidates {
		p := prospect{candidate: c, lapse: proven[i].Obstacle}
		switch {
		case c.resumes:
			p.lapse = ""
		case p.lapse != "":
			p.Obstacle = p.lapse
		case !f.awaitsProof(c) || !daemon.hasSwitch:
		case c.Exclusive:
			p.Obstacle = ""
		default:
			p.Obstacle += fmt.Sprintf(". The power switch is only used for a pod with the annotation %s: %s",
				rules.KindAnnotation, rules.Exclusive)
		}
		all = append(all, p)
	}
	return all, nil
}

// addOlderVersion gives an obstacle to each candidate whose server ignores an inherited loss, and backs it up
// less often than that needs. Otherwise, the forecast would promise a recovery after each backup.
func (f facts) addOlderVersion(otherVersion string, all []candidate) {
	if !strings.HasPrefix(otherVersion, "0.7.") {
		return
	}

	isTooRare := func(v volumes.Volume) bool {
		without := v
		without.Inherited = nil
		return v.AcceptedLoss() > 0 && without.Interval() > v.Interval()
	}
	for i, c := range all {
		if j := slices.IndexFunc(c.claims, isTooRare); j >= 0 {
			all[i].Obstacle = fmt.Sprintf("%s runs kineshim %s, whose backups of %s ignore an inherited %s: upgrade it",
				f.verdict.GetServer(), otherVersion, c.claims[j].Ref(), volumes.RecoverAnnotation)
		}
	}
}

func (f facts) awaitsProof(c candidate) bool { return c.NeedsProof != "" && !f.verdict.GetOff() }

// assumeProof gives the candidates that wait for proof the obstacles that they would have with it.
func (r *Recoverer) assumeProof(ctx context.Context, f facts, all []candidate) error {
	if !slices.ContainsFunc(all, f.awaitsProof) {
		return nil
	}

	withProof := f
	withProof.verdict = proto.CloneOf(f.verdict)
	withProof.verdict.Off = true
	judged, err := r.judge(ctx, withProof)
	if err != nil {
		return err
	}

	for _, other := range judged {
		for i, c := range all {
			if f.awaitsProof(c) && c.String() == other.String() {
				all[i].Obstacle = other.Obstacle
			}
		}
	}
	return nil
}

// addCollection gives an obstacle to each candidate whose image the kubelet could delete during the
// download. The check before the first PV is deleted would then call the recovery off.
func (r *Recoverer) addCollection(ctx context.Context, f facts, all []candidate) error {
	var planned []*candidate
	for i, c := range all {
		if c.Obstacle == "" && !c.resumes {
			planned = append(planned, &all[i])
		}
	}
	if r.Collection == nil || len(planned) == 0 {
		return nil
	}

	dir, percent := r.Collection(ctx, f.own.Name)
	if percent >= 100 {
		return nil
	}
	disk, err := fsutil.Within(fsutil.ExternalTimeout, "statfs", dir, volumes.DiskOf)
	if err != nil {
		return err
	}

	keepsHoles := sync.OnceValue(func() bool { return restic.KeepsHoles(ctx) })
	slices.SortStableFunc(planned, func(a, b *candidate) int { return cmp.Compare(f.bytes(*a), f.bytes(*b)) })
	for _, c := range planned {
		bytes, err := f.bytesOn(disk, *c, keepsHoles)
		if err != nil {
			return err
		}
		disk.Free -= bytes

		if missing := freeWithoutCollection(disk.Total, percent) - disk.Free; missing > 0 && c.NeedsIdleImage {
			c.Obstacle = fmt.Sprintf("the disk of %s would be at least %d%% full during the download, so its kubelet "+
				"may delete the image: free %s for %s", f.own.Name, percent, bytesize.Format(missing), dir)
		}
	}
	return nil
}

// freeWithoutCollection returns the least free space at which the kubelet deletes no image. It rounds
// the free percentage down, and collects once the usage equals its threshold.
func freeWithoutCollection(totalBytes, percent int64) int64 {
	return (totalBytes*(101-percent) + 99) / 100
}

// bytesOn returns how much of the candidate's download goes onto a file system.
func (f facts) bytesOn(disk volumes.Disk, c candidate, keepsHoles func() bool) (sum int64, _ error) {
	for _, v := range c.claims {
		target, err := volumes.DiskOf(filepath.Dir(v.Path))
		if err != nil {
			return 0, err
		}

		switch last := f.catalog[v.UID].Last; {
		case last == nil || target.Device != disk.Device:
		case last.DiskBytes > 0 && keepsHoles():
			sum += last.DiskBytes
		default:
			sum += last.Bytes
		}
	}
	return sum, nil
}
