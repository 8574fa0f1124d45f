package overview

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Details follow the table of machines. They have no color, and nothing above depends on them.
type Details struct {
	// Busy is the operation in progress, such as a switchover.
	Busy      string    `json:"busy"`
	Addresses []Address `json:"addresses"`
	// Notes say what a machine is doing or asks for, if no condition does.
	Notes []string `json:"notes"`

	// The rest needs --wide, and the page folds it away.
	Replicas  []Replica `json:"replicas"`
	Internals []string  `json:"internals"`
	Backup    []string  `json:"backup"`
}

// Address is a virtual address, and the server that holds it.
type Address struct {
	Address string `json:"address"`
	On      string `json:"on"`
}

// Replica is a member's row in the table of replication. An empty text doesn't apply.
type Replica struct {
	Name     string `json:"name"`
	Role     string `json:"role"`
	Health   string `json:"health"`
	Timeline string `json:"timeline"`
	Gate     string `json:"gate"`
	// The page doesn't get these, or it would be sent again after every write.
	LSN, Lag, Lease string `json:"-"`
}

// Record is the cluster record, and the state of Raft.
type Record struct {
	Cluster, Mode, Leader string
	InSync                []string
	Epoch, Term           uint64
	Timeline, Level       uint32
}

// details adds what both a server and a witness know to the details that only a server knows.
func (v view) details() Details {
	if len(v.Members) == 0 {
		return v.Details
	}

	var members []string
	for _, m := range v.Members {
		if text := v.inventory(m); text != "" {
			members = append(members, m.Name+": "+text)
		}
	}

	d := v.Details
	d.Internals = slices.Concat(d.Internals, members, []string{v.record()})
	return d
}

// inventory lists a member's versions, disk and certificate. The disk is rounded, so that the page
// doesn't change with every write.
func (v view) inventory(m Member) string {
	var parts []string
	if m.Version != "" {
		parts = append(parts, "version "+m.Version)
	}
	if m.Postgres != 0 {
		parts = append(parts, fmt.Sprintf("PostgreSQL %d", m.Postgres))
	}
	if m.TotalBytes != 0 && !v.isAway(m.Name) {
		const gib = 1 << 30
		parts = append(parts, fmt.Sprintf("%.1f of %.1f GiB free", float64(m.FreeBytes)/gib, float64(m.TotalBytes)/gib))
	}
	if expires, known := v.CertificateExpiry[m.Name]; known {
		parts = append(parts, "certificate expires "+expires.UTC().Format(time.DateOnly))
	}
	return strings.Join(parts, ", ")
}

func (v view) record() string {
	r := v.Record
	mode := r.Mode
	if len(r.InSync) > 0 {
		mode += " (in sync: " + strings.Join(r.InSync, ", ") + ")"
	}
	if v.Solo && !v.MayLack {
		mode += ", commits still wait for " + v.otherServer(v.Primary)
	}

	parts := []string{"cluster " + r.Cluster, fmt.Sprintf("epoch %d", r.Epoch), mode}
	if r.Timeline != 0 {
		parts = append(parts, fmt.Sprintf("timeline %d", r.Timeline))
	}
	if r.Level != 0 {
		parts = append(parts, fmt.Sprintf("level %d", r.Level))
	}

	leader := "no Raft leader"
	if r.Leader != "" {
		leader = fmt.Sprintf("Raft leader %s in term %d", r.Leader, r.Term)
	}
	return strings.Join(append(parts, leader), ", ")
}
