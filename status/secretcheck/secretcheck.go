// Package secretcheck checks the content of the files that alarms and the status page need.
package secretcheck

import (
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/status/alarm"
	"kineshim/status/statuspage"
)

// Files is a configcheck.SecretsCheck. It only warns, because a member runs without either feature.
func Files(alarms config.Alarms, page config.Page) (all configcheck.Problems) {
	for _, problem := range alarm.Problems(alarms) {
		all.Warn(problem.Key, "%v: alarms may not reach you", problem.Err)
	}
	for _, problem := range statuspage.Problems(page) {
		all.Warn(problem.Key, "%v: other machines can't open the status page", problem.Err)
	}
	return all
}
