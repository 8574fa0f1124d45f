package healthcode

import "kineshim/internal/health"

const (
	DatabasesReadOnly    health.Code = "databases_read_only"
	DatabaseRefused      health.Code = "database_refused"
	DatabaseDisconnected health.Code = "database_disconnected"
	OutOfMemory          health.Code = "out_of_memory"
)

// isolationChecks are about the resources that applications' databases share with the datastore.
var isolationChecks = []Check{
	{Code: DatabasesReadOnly, Scope: EachServer, Impact: health.ApplicationsDown, Alarm: "disk", Grace: failover},
	{Code: DatabaseRefused, Scope: EachServer, Impact: health.Attention, Alarm: "health"},
	{Code: DatabaseDisconnected, Scope: EachServer, Impact: health.Notice},
	{Code: OutOfMemory, Scope: EachServer, Impact: health.Notice},
}
