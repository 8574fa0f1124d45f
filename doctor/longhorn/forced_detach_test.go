package longhorn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
)

const (
	argFlag      = "--kube-controller-manager-arg"
	lacksOption  = "warn configuration lacks // maintenance restart --k3s"
	needsRestart = " has started without // maintenance restart --k3s"
)

func TestForcedDetach_NeedsTheOptionAndARestart(t *testing.T) {
	const usesKineshim = baseConfig + "datastore-certfile: /d/clients/k3s.crt\n"
	c := newLonghorn(t)
	c.start("node1")
	c.start("node2")
	c.write(k3sConfig, baseConfig)
	c.expectWarnings("warn configuration lacks // add it to kube-controller-manager-arg")
	c.write(k3sConfig, usesKineshim)
	c.expectWarnings("warn configuration lacks // sudo shimctl k3s configure")

	c.write(k3sconfig.DefaultDropIn, string(k3ssetup.DropIn{ControllerArgs: []string{noDetach}}.Render()))
	c.expectWarnings("warn on node1 and node2" + needsRestart)
	c.start("node1", argFlag, noDetach)
	c.expectWarnings("warn on node2" + needsRestart)
	c.start("node2", argFlag, noDetach)
	c.expectWarnings()
}

// The check finds the option in any file.
func TestForcedDetach_RandomFiles(t *testing.T) {
	const option = "disable-force-detach-on-timeout"
	files := []string{ // in k3s's order
		"", ".d/00.yaml", ".d/kineshim.yaml", ".d/longhorn.yaml", ".d/longhorn.yml", ".d/z's own.YAML",
	}
	enabling := []string{option, option + "=true", "--" + option + "=1"}
	disabling := []string{option + "=false", "--" + option + "=0"}
	choices := slices.Concat(enabling, disabling, []string{"v=2", option + "-x=true", "profiling"})

	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			c := newLonghorn(t)
			c.write(k3sConfig, baseConfig)

			disabled := false
			for _, file := range files {
				if random.IntN(2) == 0 {
					continue
				}
				key := "kube-controller-manager-arg+"
				if random.IntN(3) == 0 {
					key, disabled = strings.TrimSuffix(key, "+"), false
				}

				arg := choices[random.IntN(len(choices))]
				c.write(k3sConfig+file, fmt.Sprintf("%s%s: [%q]\n", baseConfig, key, arg))
				disabled = slices.Contains(enabling, arg) || (disabled && !slices.Contains(disabling, arg))
			}

			if disabled {
				c.expectWarnings()
			} else {
				c.expectWarnings(lacksOption)
			}
		})
	}
}

func TestForcedDetach_CommandLineOverridesFiles(t *testing.T) {
	const unit = "[Service]\nExecStart=/usr/local/bin/k3s server " + argFlag + " disable-force-detach-on-timeout="
	c := newLonghorn(t)
	c.write("/etc/systemd/system/k3s.service", unit+"false")
	c.expectWarnings("warn configuration lacks // set it to true")

	c.write(k3sConfig, baseConfig)
	c.write("/etc/systemd/system/k3s.service", unit+"true")
	c.expectWarnings()
}

func TestForcedDetach_ReadsTheRunningArguments(t *testing.T) {
	const dashed = "--disable-force-detach-on-timeout"
	for args, disabled := range map[string]bool{
		argFlag + " " + dashed + "=true":                                   true,
		argFlag + " " + dashed + " --debug":                                true,
		argFlag + " " + dashed + " true":                                   true,
		argFlag + " " + dashed + " false":                                  false,
		argFlag + " " + noDetach + " " + argFlag + " " + dashed + "=false": false,
		"--kubelet-arg " + noDetach:                                        false,
		argFlag:                                                            false,
	} {
		c := newLonghorn(t)
		c.start("node2", strings.Fields(args)...)
		if disabled {
			c.expectWarnings()
		} else {
			c.expectWarnings("warn on node2" + needsRestart)
		}
	}
}

func TestForcedDetach_NoCommandForAnOldOrUnknownK3s(t *testing.T) {
	for patch, want := range map[string]string{
		`{"status": {"nodeInfo": {"kubeletVersion": "v1.29.15+k3s1"}}}`: "warn on node2 can't disable // upgrade k3s to 1.30",
		`{"status": {"nodeInfo": {"kubeletVersion": ""}}}`:              "warn can't check the forced detach",
		`{"metadata": {"annotations": {"k3s.io/node-args": ""}}}`:       "warn can't check the forced detach",
	} {
		c := newLonghorn(t)
		c.write(k3sConfig, baseConfig)
		c.merge(kubeNodes, "node2", "%s", patch)
		c.expectWarnings(want)
	}
}
