package pgmonitor

import (
	"context"
	"fmt"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// replayPause is a period in which a standby replays nothing.
type replayPause struct {
	// asked is set once settingTooSmall has been determined.
	asked           bool
	settingTooSmall string
}

// settingTooSmall returns the setting that is too small if it made a standby pause its replay; ""
// if none is. PostgreSQL writes the required values into pg_control and then pauses. One check per
// pause is enough. The caller holds busy.
func (m *Monitor) settingTooSmall(ctx context.Context) string {
	p := &m.pause
	if p.asked {
		return p.settingTooSmall
	}
	d, err := m.inspector.Inspect(ctx)
	if err != nil {
		return ""
	}
	for _, x := range postgres.MinimumSettings {
		var have int
		query := fmt.Sprintf(`SELECT to_json(current_setting('%s')::int)`, x.Setting)
		if _, err := pgsession.QueryJSON(ctx, m.conn, query, &have); err != nil {
			return ""
		}
		if have < *x.Field(&d.Minimums) {
			p.settingTooSmall = x.Setting
		}
	}
	p.asked = true
	return p.settingTooSmall
}
