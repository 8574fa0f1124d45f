package longhorn

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
	"kineshim/workloads/kube"
)

const (
	restartK3s   = "sudo shimctl maintenance restart --k3s"
	detachManual = "docs/set-up/workloads.md#a-failed-agent"
	detachHazard = "if a node is cut off, Kubernetes may detach its volumes by force after about 11 minutes, " +
		"and that node's writes are lost"
)

// checkForcedDetach checks what this server's k3s will start with, and what each server's k3s has
// started with: the controller manager of either may be the leader.
func (c *checker) checkForcedDetach(ctx context.Context) error {
	servers, err := kube.List[core.Node](ctx, c.client, kube.Nodes,
		kube.Selector{Labels: "node-role.kubernetes.io/control-plane"})
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(servers, func(n core.Node) bool { return n.Name == c.self }) {
		return fmt.Errorf("no server's Node is named %s", c.self)
	}

	var forcing []string
	for _, n := range servers {
		running, err := version.ParseGeneric(n.Status.NodeInfo.KubeletVersion)
		if err != nil {
			return fmt.Errorf("read k3s's version from the Node %s: %w", n.Name, err)
		}
		if running.LessThan(k3ssetup.DetachOptionSince) {
			c.warn(fmt.Sprintf("upgrade k3s to %s or later, and run this again", k3ssetup.DetachOptionSince),
				"k3s %s on %s can't disable the forced detach: %s", running, n.Name, detachHazard)
			return nil
		}

		args, err := startedWith(n)
		if err != nil {
			return err
		}
		if disabled, _ := k3ssetup.DisablesForcedDetach(args); !disabled {
			forcing = append(forcing, n.Name)
		}
	}

	configured, _ := k3ssetup.DisablesForcedDetach(c.k3s.Flags()[k3ssetup.ControllerFlag])
	switch {
	case !configured:
		c.warn(c.detachRemedy()+"\nwhen both servers have that: "+restartK3s+
			"\nvolumes then stay attached to a failed node until it is known to be off: see "+detachManual,
			"k3s's configuration lacks %s: %s", k3ssetup.NoForcedDetach, detachHazard)
	case len(forcing) > 0:
		c.warn("sudo shimctl doctor on the other server checks its configuration\nthen: "+restartK3s,
			"k3s on %s has started without %s: %s", strings.Join(forcing, " and "), k3ssetup.NoForcedDetach, detachHazard)
	default:
		c.OK("Kubernetes detaches no volume by force after a timeout")
	}
	return nil
}

// startedWith returns the controller manager's arguments from k3s's annotation. k3sconfig.ParseFlags
// would mistake those with dashes for k3s's own flags.
func startedWith(n core.Node) (args []string, err error) {
	var words []string
	if err := json.Unmarshal([]byte(n.Annotations["k3s.io/node-args"]), &words); err != nil {
		return nil, fmt.Errorf("read k3s's arguments from the Node %s: %w", n.Name, err)
	}

	for i := 0; i+1 < len(words); i++ {
		if words[i] != "--"+k3ssetup.ControllerFlag {
			continue
		}

		// k3s splits a word with dashes at its first equals sign.
		arg := words[i+1]
		hasNextValue := i+2 < len(words) && !strings.HasPrefix(words[i+2], "-")
		if hasNextValue && !strings.Contains(arg, "=") {
			arg += "=" + words[i+2]
		}
		args = append(args, arg)
	}
	return args, nil
}

// detachRemedy returns the step that disables the forced detach in this server's configuration.
func (c *checker) detachRemedy() string {
	_, isSet := k3ssetup.DisablesForcedDetach(c.k3s.Flags()[k3ssetup.ControllerFlag])
	switch {
	case isSet:
		return "set it to true in k3s's configuration or command line"
	case c.k3s.UsesKineshim():
		return "sudo shimctl k3s configure\n" +
			"if a later drop-in has " + k3ssetup.ControllerFlag + ", append a plus to that key"
	}
	return "add it to " + k3ssetup.ControllerFlag + " in " + k3sconfig.DefaultFile
}
