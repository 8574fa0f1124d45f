package doctor

import (
	"slices"
	"time"

	"kineshim/doctor/finding"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3smove"
)

// Renewals tells the update window what is behind the condition RenewalDue.
type Renewals struct {
	// RestartK3s means that certificates are due which k3s renews at its start.
	RestartK3s bool
	// NeedOperator means that others are due, or that one expires before the deadline.
	NeedOperator bool
}

// FindRenewals examines the certificates of the server whose files are below root.
func FindRenewals(cfg config.Node, root string, now, deadline time.Time) (r Renewals, _ error) {
	k, err := k3sconfig.Inspect(root)
	if err != nil {
		return r, err
	}
	all := (&node{cfg: cfg}).ownManualCertificates()
	if k3smove.UsesNode(k, cfg) {
		all = append(all, k3sCertificates(k)...)
	}

	for _, group := range all {
		due := group.violates(now, healthcode.RenewalDue, healthcode.K3sCertificateExpired)
		if due && group.renewedAtStart {
			r.RestartK3s = true
			due = group.violates(deadline, healthcode.K3sCertificateExpired)
		}
		r.NeedOperator = r.NeedOperator || due
	}
	return r, nil
}

func (m manualCertificates) violates(at time.Time, codes ...health.Code) bool {
	var found finding.Group
	m.check(&found, at)
	return slices.ContainsFunc(codes, func(code health.Code) bool { return found.All.Get(code, "").Fails() })
}
