package longhorn

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"kineshim/internal/k3s/k3sconfig"
	"kineshim/internal/process/service"
	"kineshim/workloads/kube"
)

const (
	// controllerFlag is k3s's flag for the controller manager's arguments, of which detachOption is one.
	controllerFlag = "kube-controller-manager-arg"
	detachOption   = "disable-force-detach-on-timeout"
	// dropIn has a plus, so that it adds to the arguments from other files.
	dropIn     = controllerFlag + "+: [" + detachOption + "=true]"
	dropInName = "longhorn.yaml"

	restartK3s   = "sudo shimctl maintenance restart --k3s"
	detachHazard = "if the link between the servers is cut, Kubernetes detaches volumes by force after about " +
		"11 minutes, and the cut-off server's writes are lost"
)

// detachOptionSince is the first Kubernetes that has detachOption. With it, an older one doesn't start.
var detachOptionSince = version.MajorMinor(1, 30)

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
		if running.LessThan(detachOptionSince) {
			c.Warn(fmt.Sprintf("upgrade k3s to %s or later, and run this again", detachOptionSince),
				"k3s %s on %s can't disable the forced detach: %s", running, n.Name, detachHazard)
			return nil
		}

		args, err := startedWith(n)
		if err != nil {
			return err
		}
		if disabled, _ := disablesForcedDetach(args); !disabled {
			forcing = append(forcing, n.Name)
		}
	}

	configured, _ := disablesForcedDetach(c.k3s.Flags()[controllerFlag])
	switch {
	case !configured:
		remedy, err := c.configureCommands()
		if err != nil {
			return err
		}
		c.Warn(remedy+"\nwhen both servers have that: "+restartK3s+
			"\nvolumes then stay attached to a failed node until it is known to be off: see "+manual+"#a-cut-link",
			"k3s's configuration lacks %s=true: %s", detachOption, detachHazard)
	case len(forcing) > 0:
		c.Warn("sudo shimctl doctor on the other server checks its configuration\nthen: "+restartK3s,
			"k3s on %s has started without %s=true: %s", strings.Join(forcing, " and "), detachOption, detachHazard)
	default:
		c.OK("Kubernetes detaches no volume by force after a timeout")
	}
	return nil
}

// disablesForcedDetach evaluates the controller manager's arguments as k3s passes them on: dashes are
// optional, no value means true, and the last one wins.
func disablesForcedDetach(args []string) (disabled, found bool) {
	for _, arg := range args {
		name, value, hasValue := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		if name == detachOption {
			isTrue, _ := strconv.ParseBool(value) // an invalid value disables nothing
			disabled, found = isTrue || !hasValue, true
		}
	}
	return disabled, found
}

// startedWith returns the controller manager's arguments from k3s's annotation. k3sconfig.ParseFlags
// would mistake those with dashes for k3s's own flags.
func startedWith(n core.Node) (args []string, err error) {
	var words []string
	if err := json.Unmarshal([]byte(n.Annotations["k3s.io/node-args"]), &words); err != nil {
		return nil, fmt.Errorf("read k3s's arguments from the Node %s: %w", n.Name, err)
	}

	for i := 0; i+1 < len(words); i++ {
		if words[i] != "--"+controllerFlag {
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

// configureCommands returns the steps that add detachOption to this server's configuration.
func (c *checker) configureCommands() (string, error) {
	commandLine := c.k3s.Flags()[controllerFlag][len(c.k3s.FileFlags[controllerFlag]):]
	if _, found := disablesForcedDetach(commandLine); found { // it overrides all files
		return "set it to true in k3s's command line, which systemctl cat k3s shows, and run systemctl daemon-reload", nil
	}

	dir := filepath.Dir(c.k3s.DropIn)
	files, err := k3sconfig.Files(strings.TrimSuffix(dir, ".d"))
	if err != nil {
		return "", err
	}

	// A name that sorts last overwrites no file, and no other drop-in can replace its list.
	name := dropInName
	if last := filepath.Base(files[len(files)-1]); len(files) > 1 && last >= name {
		name = strings.TrimSuffix(last, filepath.Ext(last)) + "_" + name
	}
	return fmt.Sprintf("sudo mkdir -p %s\necho %s | sudo tee %s", service.ShellQuote(dir),
		service.ShellQuote(dropIn), service.ShellQuote(filepath.Join(dir, name))), nil
}
