package volumes

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kineshim/internal/cli/textinput"
	"kineshim/workloads/kube"
	"kineshim/workloads/optin"
	"kineshim/workloads/rules"
)

// ShortestLoss is the least that a claim can accept.
const ShortestLoss = backupsPerLoss * minInterval

// Inherit sets the volumes' defaults for RecoverAnnotation. If it fails, each volume that depends on one
// says so in WhyNoRecovery, and the others are unaffected. So most callers can continue.
func Inherit(ctx context.Context, admin *kube.Client, all []Volume) error {
	if !slices.ContainsFunc(all, Volume.needsDefault) {
		return nil
	}

	var sources rules.Cluster
	err := optin.Read(ctx, admin, &sources)
	for i, v := range all {
		switch {
		case !v.needsDefault():
		case err != nil:
			all[i].Inherited = rules.UnreadOptIn(err)
		default:
			all[i].Inherited = sources.DefaultOptIn(v.Namespace, v.Name)
		}
	}
	return err
}

// needsDefault is true for an unbound claim, which may be in the middle of a restore. An excluded one needs
// it only for WhyNoRecovery.
func (v Volume) needsDefault() bool {
	return v.annotation(RecoverAnnotation) == "" && (v.Uncovered == "" || v.PV == nil || v.Excluded())
}

// OptIn returns the sources that decide about the claim's recovery.
func (v Volume) OptIn() rules.OptIn {
	if v.PVC == nil {
		return nil
	}
	return rules.OptInOf(v.PVC.ObjectMeta, v.Inherited)
}

// OptInIsUnread reports whether Inherit has failed, and that matters for the claim.
func (v Volume) OptInIsUnread() bool {
	sources := v.OptIn()
	return len(sources) == 1 && sources[0].Kind == ""
}

// WantsRecovery reports whether the claim has opted in, or may be meant to.
func (v Volume) WantsRecovery() bool { return v.OptIn().Asks() }

func lossIn(s rules.OptInSource) time.Duration { return parseDuration(s.Value, ShortestLoss) }

// AcceptedLoss returns 0 unless all of the claim's sources have the same valid duration.
func (v Volume) AcceptedLoss() time.Duration {
	sources := v.OptIn()
	differs := func(s rules.OptInSource) bool { return lossIn(s) != lossIn(sources[0]) }
	if len(sources) == 0 || slices.ContainsFunc(sources, differs) {
		return 0
	}
	return lossIn(sources[0])
}

// PlannedLoss returns the loss that the claim's backups allow for, or 0. A doubt prevents a recovery, but
// doesn't slow them down: they must be recent as soon as it ends.
func (v Volume) PlannedLoss() (shortest time.Duration) {
	if v.OptInIsUnread() {
		return v.EarlierLoss
	}
	for _, s := range v.OptIn() {
		if loss := lossIn(s); loss > 0 && (shortest == 0 || loss < shortest) {
			shortest = loss
		}
	}
	return shortest
}

// WhyNoRecovery returns a phrase that follows the claim's name; "" if it has an AcceptedLoss.
func (v Volume) WhyNoRecovery() string {
	const valid = "a duration from 15m to 31d"

	sources := v.OptIn()
	switch {
	case v.AcceptedLoss() > 0:
		return ""
	case v.OptInIsUnread():
		return fmt.Sprintf("may inherit %s, but its sources can't be read: %.200s", RecoverAnnotation, sources[0].Unknown)
	case len(sources) == 0 && v.Inherited.Asks() && v.Excluded():
		return fmt.Sprintf("is excluded by %s, and inherits no %s", BackupAnnotation, RecoverAnnotation)
	case len(sources) == 0:
		return "needs the annotation " + RecoverAnnotation + ", with " + valid
	}

	for _, s := range sources {
		var on string
		if sources.IsInherited() {
			on = " on " + s.String()
		}

		switch isOff := textinput.IsOff(s.Value); {
		case s.Unknown != "":
			return fmt.Sprintf("can't inherit %s from %s, because %s: annotate the claim", RecoverAnnotation, s, s.Unknown)
		case s.Mistyped != "":
			return fmt.Sprintf("has %s%s, which has no effect: use the annotation %s", s.Mistyped, on, RecoverAnnotation)
		case isOff && !sources.Asks():
			return fmt.Sprintf("has opted out with %s=%s%s", RecoverAnnotation, s.Value, on)
		case s.Value != "" && !isOff && lossIn(s) == 0:
			return fmt.Sprintf("has the invalid value %s in %s%s: use %s, such as 1h, or off",
				Quote(s.Value), RecoverAnnotation, on, valid)
		}
	}
	return describeDisagreement(sources)
}

// describeDisagreement takes sources of which at least two accept different losses.
func describeDisagreement(sources rules.OptIn) string {
	says := func(s rules.OptInSource) string {
		if s.Value == "" {
			return s.String() + " says nothing"
		}
		return s.String() + " says " + Quote(s.Value)
	}

	i := slices.IndexFunc(sources, func(s rules.OptInSource) bool { return lossIn(s) != lossIn(sources[0]) })
	return fmt.Sprintf("has workloads that disagree about %s: %s, and %s. Give them the same value, or annotate the claim",
		RecoverAnnotation, says(sources[0]), says(sources[i]))
}
