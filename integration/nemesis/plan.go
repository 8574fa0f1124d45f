// Package nemesis repeatedly injects faults into a cluster on three hosts in network namespaces, up
// to two at a time, with kinds and times drawn from a seed. Package lab injects and heals each
// fault, and checks the guarantees common to all trials. Meanwhile, a crowd of clients and watches
// uses both data nodes and a virtual address, and must see no anomaly. An application commits rows,
// and must lose none. Revisions may jump only if the faults justify it. Builds with deliberate bugs
// (package mutant) prove that the checks work.
//
// A plan is text: a line for each burst, its faults separated by semicolons. Each fault has the
// time at which it strikes, its kind, its target, and after how long it is undone:
//
//	+0.40s kill primary for 2.10s; +1.20s cut standby-witness for 4.00s
//
// The roles are looked up when the fault strikes, so the same plan may hit other nodes, and
// outcomes vary with timing.
package nemesis

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"kineshim/integration/lab"
)

// Fault is one failure, and its end.
type Fault struct {
	// At is when it strikes, since the beginning of the burst.
	At time.Duration
	// Kind is one of package lab's kinds, or flap: the node's link goes down and up.
	Kind string
	// Target is a host (a, b, w) or a role (primary, standby, witness); a link, such as
	// primary-standby or, for one direction, primary>standby; all; or data, for both data nodes. It
	// is empty for kinds that need none.
	Target string
	// For is how long it lasts; 0 if it isn't undone, or there is nothing to undo.
	For time.Duration
}

// Burst is what happens between an armed cluster and the next.
type Burst []Fault

func (f Fault) String() string {
	s := fmt.Sprintf("+%.2fs %s", f.At.Seconds(), f.Kind)
	if f.Target != "" {
		s += " " + f.Target
	}
	if f.For != 0 {
		s += fmt.Sprintf(" for %.2fs", f.For.Seconds())
	}
	return s
}

func (b Burst) String() string {
	var out []string
	for _, f := range b {
		out = append(out, f.String())
	}
	return strings.Join(out, "; ")
}

// Parse wraps ErrPlan in its errors.
var ErrPlan = errors.New("not a plan")

// Parse reads a plan. It ignores empty lines and comments, which begin with a #.
func Parse(text string) ([]Burst, error) {
	var out []Burst
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		var burst Burst
		for part := range strings.SplitSeq(line, ";") {
			f, err := parseFault(strings.TrimSpace(part))
			if err != nil {
				return nil, fmt.Errorf("%w: %q: %w", ErrPlan, part, err)
			}
			burst = append(burst, f)
		}
		out = append(out, burst)
	}
	return out, nil
}

const node = `(?:a|b|w|primary|standby|witness)`

var faultText = regexp.MustCompile(`^\+(\S+) +(\S+)(?: +(` + node + `(?:[->]` + node +
	`)?|all|data))?(?: +for +(\S+))?$`)

func parseFault(text string) (f Fault, err error) {
	m := faultText.FindStringSubmatch(text)
	if m == nil {
		return f, errors.New("a fault is +TIME KIND [TARGET] [for TIME]")
	}
	if f.Kind, f.Target = m[2], m[3]; !lab.IsKind(f.Kind) && f.Kind != flap {
		return f, fmt.Errorf("unknown kind of fault %q", f.Kind)
	}
	f.At, err = time.ParseDuration(m[1])
	if err == nil && m[4] != "" {
		f.For, err = time.ParseDuration(m[4])
	}
	return f, err
}
