package doctor

import (
	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
)

// isRestart selects the conditions that belong to postgresCheck, where programs expect replaced files.
func isRestart(c health.Condition) bool { return c.Code == healthcode.RestartNeeded }

// evaluateRestarts reports the restarts that the running kineshim asks for.
func (n *node) evaluateRestarts(f *finding.Group) {
	addConditions(f, proto.ReportOf(n.status.GetConditions()).Where(isRestart))
}
