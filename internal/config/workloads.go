package config

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Workloads configures how pods leave a server that has failed or is rebooting. It is not one of
// ClusterSections, because it names programs. Zero values are defaults.
type Workloads struct {
	// MoveAfter is how long the other server's machine must be silent before its pods are moved.
	MoveAfter time.Duration `yaml:"move_after,omitempty"`
	// HoldOff is how long nothing is moved after a boot or a loss of the majority, unless the other
	// server has been heard since.
	HoldOff time.Duration `yaml:"hold_off,omitempty"`
	// DrainTimeout limits how long a reboot waits for pods to move.
	DrainTimeout time.Duration `yaml:"drain_timeout,omitempty"`
	// Fence has the power switches, by the name of the server that each one powers.
	Fence map[string]Fence `yaml:"fence,omitempty"`
}

// Fence is a server's power switch. See package fence.
type Fence struct {
	// Command is a fence agent, or another program with its arguments.
	Command []string `yaml:"command"`
	// OptionsFile has the agent's options, including passwords; "": there are none.
	OptionsFile string `yaml:"options_file,omitempty"`
	// Timeout limits each run of the command.
	Timeout time.Duration `yaml:"timeout,omitempty"`
}

const (
	// DefaultMoveAfter is longer than it takes to replug a cable.
	DefaultMoveAfter = 5 * time.Second
	// DefaultHoldOff is enough for the slower server to boot after a power cut.
	DefaultHoldOff      = 3 * time.Minute
	DefaultDrainTimeout = time.Minute
	// DefaultFenceTimeout is longer than the 20 s for which fence agents wait for the power to go off.
	DefaultFenceTimeout = 30 * time.Second
)

func (w *Workloads) setDefaults() {
	setDuration(&w.MoveAfter, DefaultMoveAfter)
	setDuration(&w.HoldOff, DefaultHoldOff)
	setDuration(&w.DrainTimeout, DefaultDrainTimeout)
	for name, f := range w.Fence {
		setDuration(&f.Timeout, DefaultFenceTimeout)
		w.Fence[name] = f
	}
}

func fenceKey(server string) string { return "workloads.fence." + server }

func (m *fieldErrors) workloads(n *Node) {
	w := n.Workloads
	m.between("workloads.move_after", w.MoveAfter, 3*time.Second, 10*time.Minute)
	m.between("workloads.hold_off", w.HoldOff, 10*time.Second, time.Hour)
	m.between("workloads.drain_timeout", w.DrainTimeout, 5*time.Second, 4*time.Minute)
	for _, name := range slices.Sorted(maps.Keys(w.Fence)) {
		f, key := w.Fence[name], fenceKey(name)
		m.fencedServer(n, name)
		if len(f.Command) == 0 {
			m.add(key+".command", "is required: name a fence agent, such as [/usr/sbin/fence_ipmilan]")
		} else {
			m.fenceCommand(key+".command", f.Command)
		}
		if f.OptionsFile != "" {
			m.dir(key+".options_file", f.OptionsFile)
		}
		m.between(key+".timeout", f.Timeout, time.Second, 5*time.Minute)
	}
}

func (m *fieldErrors) fenceCommand(key string, command []string) {
	m.dir(key, command[0])
	// With any argument, the standard agents ignore their standard input. Their default action is
	// to reboot, so even reading the state would restart the server.
	for _, word := range command[:len(command)-1] {
		if agent := filepath.Base(word); strings.HasPrefix(agent, "fence_") {
			m.add(key, "%s must have no arguments, or it would reboot the server: move them to options_file", agent)
		}
	}
}

func (m *fieldErrors) fencedServer(n *Node, name string) {
	const remedy = "use the name of the server that the switch powers"
	switch member, listed := n.Members[name]; {
	case listed && member.Witness():
		m.add(fenceKey(name), "%s is the witness, which is never switched off: %s", name, remedy)
	case !listed && len(n.Members) >= memberCount: // with fewer, the enrollment has the other names
		m.add(fenceKey(name), "%q is not a member: %s, %s or %s", name, remedy, n.Name, n.Other())
	default:
		m.name(fenceKey(name), name)
	}
}

func (m *fieldErrors) between(key string, d, from, to time.Duration) {
	if d < from || d > to {
		m.add(key, "%v must be between %v and %v", d, from, to)
	}
}
