package k3ssetup

import (
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/util/version"

	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
)

const (
	// ControllerFlag is k3s's flag for the controller manager's arguments.
	ControllerFlag = "kube-controller-manager-arg"
	// NoForcedDetach is the argument with which a volume stays attached to a silent node. Without it, Kubernetes
	// lets another node write to the volume six minutes after it has evicted the pod.
	NoForcedDetach = detachOption + "=true"
	detachOption   = "disable-force-detach-on-timeout"
)

// detachNotice explains the price of NoForcedDetach.
const detachNotice = `Kubernetes' forced detach is disabled, so volumes stay attached to a failed node
until it is known to be off. That includes agents: switch a failed agent off, and then run

  k3s kubectl taint node NAME node.kubernetes.io/out-of-service=nodeshutdown:NoExecute
`

// DetachOptionSince is the first Kubernetes that has detachOption. With it, an older one doesn't start.
var DetachOptionSince = version.MajorMinor(1, 30)

// DisablesForcedDetach evaluates the controller manager's arguments as k3s passes them on: dashes are
// optional, no value means true, and the last one wins.
func DisablesForcedDetach(args []string) (disabled, found bool) {
	for _, arg := range args {
		name, value, hasValue := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		if name == detachOption {
			isTrue, _ := strconv.ParseBool(value) // an invalid value disables nothing
			disabled, found = isTrue || !hasValue, true
		}
	}
	return disabled, found
}

// detachArgs disables the forced detach, unless the operator wants it, or the release lacks the option.
func detachArgs(k k3sconfig.Server, release string) []string {
	if disabled, found := DisablesForcedDetach(withoutOurs(k.Flags()[ControllerFlag])); found && !disabled {
		return nil
	}
	if lacksDetachOption(release) {
		return nil
	}
	return []string{NoForcedDetach}
}

func withoutOurs(args []string) []string {
	return slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == NoForcedDetach })
}

// lacksDetachOption is false for an unknown release: k3s's installer then chooses the stable one.
func lacksDetachOption(release string) bool {
	parsed, err := version.ParseGeneric(release)
	return err == nil && parsed.LessThan(DetachOptionSince)
}

// Notice returns what the operator must know about the drop-in, as a paragraph; "" if there is nothing.
func (d DropIn) Notice() string {
	if d.DisableAgent || !slices.Contains(d.ControllerArgs, NoForcedDetach) {
		return ""
	}
	return "\n" + detachNotice
}

// FitRelease removes the arguments from the drop-in below root that would keep a release from starting.
func FitRelease(cfg config.Node, root, release string) error {
	if !lacksDetachOption(release) {
		return nil
	}
	k, err := k3sconfig.Inspect(root)
	if err != nil || !slices.Contains(k.FileFlags[ControllerFlag], NoForcedDetach) {
		return err
	}

	d, err := NewDropIn(cfg, k, k.Configured)
	if err != nil {
		return err
	}
	d.ControllerArgs = withoutOurs(d.ControllerArgs)
	_, err = d.Write(k)
	return err
}
